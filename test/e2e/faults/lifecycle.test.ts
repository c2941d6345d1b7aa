/**
 * Compares real servers with the model, through the Pulumi CLI. By default it runs a sequence that once
 * ended in a dead end, and for `npm run explore -- --lab` those of the explorer.
 */
import { canRunOnLab, traceOnModel, useLabComparison } from "../lifecycle/compare";

const expectLabAgrees = useLabComparison();

/** Each command has its expected end, and the ensemble on which clients find every write afterwards. */
const SEQUENCES: Record<string, [command: string, end: string, writable: string][]> = {
  "retired hosts do not prevent finalizing": [
    ["up active=target", "succeeded", "target"],
    ["power-off zk-old1 zk-old2 zk-old3", "succeeded", "target"],
    ["up finalized=true sourceRetired=true", "succeeded", "target"],
  ],
};

const explorerOptions = process.env["PULUMI_ZOOKEEPER_EXPLORE"];

if (explorerOptions) {
  for (const trace of traceOnModel(JSON.parse(explorerOptions) as string[])) {
    if (canRunOnLab(trace)) test(trace.text, () => expectLabAgrees(trace));
    else test.todo(`the lab cannot run: ${trace.text}`);
  }
} else
  test.each(Object.entries(SEQUENCES))("%s", async (_title, rows) => {
    const trace = traceOnModel(["--replay", ["default", ...rows.map(([command]) => command)].join("; ")])[0]!;
    const effects = trace.steps.map(({ end, clients }) => ({
      end,
      writable: (["source", "target"] as const).filter((side) => clients[side] === "has every write").join(),
    }));
    expect(effects).toEqual(rows.map(([, end, writable]) => ({ end, writable })));
    await expectLabAgrees(trace);
  });
