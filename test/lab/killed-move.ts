/** Kills a migration after its commit. It watches only ClickHouse's files, so that it works with every release. */
import { ENSEMBLE_FILES } from "./clickhouse-config";
import type { Lab } from "./lab";
import { filterByRole } from "./layout";
import type { PulumiStack } from "./pulumi";
import { pollUntil } from "./wait";

const RUN_TIMEOUT_MS = 600_000;

/**
 * Runs `pulumi up` until a replica's file names the target, and then kills it together with its recovery process. Releases
 * Pulumi's lock, and leaves the pending operation in the state.
 */
export async function killUpDuringRepointing(lab: Lab, stack: PulumiStack): Promise<void> {
  const file = ENSEMBLE_FILES[lab.inventory.clickhouse.layout];
  const target = filterByRole(lab.specs, "new-zookeeper");
  const namesTarget = (content?: Buffer) => target.some(({ address }) => content?.includes(address));
  const hasBegun = () => lab.clickhouse.some(({ name }) => namesTarget(lab.host(name).readFile(file)));
  const run = stack.start(["up", "--yes", "--skip-preview"]);
  let hasEnded = false;
  const done = run.done.finally(() => (hasEnded = true));
  const observe = async () => (hasEnded || hasBegun() ? undefined : run.output);
  await pollUntil("ClickHouse's repointing begins", observe, RUN_TIMEOUT_MS);
  if (hasEnded) throw new Error(`pulumi up has ended before it could be killed:\n${run.output}`);
  run.loseMachine();
  await done;
  const { code, output } = await stack.run(["cancel", "--yes"]);
  if (code !== 0) throw new Error(`pulumi cancel ended with ${code}: ${output}`);
}
