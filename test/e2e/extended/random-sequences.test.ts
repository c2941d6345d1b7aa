/** `npm run explore -- --lab`: the explorer's sequences have the same effects on real servers as on the model. */
import { canRunOnLab, traceOnModel, useLabComparison } from "../lifecycle/compare";

const args = JSON.parse(
  process.env["PULUMI_ZOOKEEPER_EXPLORE"] ?? '["--seed", "1", "--sequences", "4"]',
) as string[];
const expectLabAgrees = useLabComparison();

for (const trace of traceOnModel(args)) {
  if (canRunOnLab(trace)) test(trace.text, () => expectLabAgrees(trace));
  else test.todo(`the lab cannot run: ${trace.text}`);
}
