/**
 * The consumers' part of a migration's status. A consumer is a declared service that uses ZooKeeper: it may be paused, have
 * configuration files that name the wrong ensemble, or have servers that are down.
 */
import { getConsumerDriver, type Consumer } from "../../../consumers/drivers";
import { MAX_LISTED_HOSTS } from "../../../engine/errors";
import { advise, UP } from "../../../engine/remedy";
import { planConsumerRebuilds } from "../../../migration/prepare/consumer-holds";
import { listUnsettledConsumers, type MigrationContext } from "../../../migration/state/context";
import { isRepointed } from "../../../migration/state/state-table";
import { formatUnfinishedMove } from "../../../migration/state/write-pause";
import { createFinding, type Finding } from "../../../zookeeper/observation/verify-serving";
import { CONSUMERS_HELD } from "../../ensemble/ensemble-status";
import { readConsumerDrift } from "../../repoint/consumer-drift";
import { observeWritePause } from "./write-pause";

const UP_REPAIRS_IT = advise`${UP} repairs it.`;

/** A pause or an unfinished move is the only finding, if there is one. */
export async function observeConsumers(context: MigrationContext): Promise<Finding[]> {
  const { history } = context;
  const { move } = history;
  const pause = await observeWritePause(context);
  if (pause) return [pause];
  if (move && move.state !== "standby")
    return [createFinding("warning", `a ${formatUnfinishedMove(move)}.`, advise`Run ${UP}.`)];
  if (!history.finalized) {
    const dueRebuilds = await planConsumerRebuilds(context, history.active);
    if (dueRebuilds.length > 0) return [CONSUMERS_HELD];
  }
  const driftFindings = await describeFileDrift(context);
  const serverFindings = await describeConsumerServers(context);
  return [...driftFindings, ...serverFindings, ...describeUnfinishedRepointings(context)];
}

async function describeFileDrift({ runtime, args, history }: MigrationContext): Promise<Finding[]> {
  const drifts = await Promise.all(
    args.consumers.map((consumer) =>
      readConsumerDrift(runtime, { consumer, migration: args, to: history.active }, history),
    ),
  );
  const findings: Finding[] = [];
  for (const { changed, unseen } of drifts) {
    for (const text of abridgeHostLines(changed))
      findings.push(createFinding("warning", `${text}.`, UP_REPAIRS_IT));
    for (const text of abridgeHostLines(unseen)) findings.push({ level: "unknown", text });
  }
  return findings;
}

async function describeConsumerServers({ runtime, args, history }: MigrationContext): Promise<Finding[]> {
  const describeConsumer = async (consumer: Consumer) => {
    const driver = getConsumerDriver(consumer);
    const outages = (await driver.describeOutages?.(runtime, consumer)) ?? [];
    // The test of a consumer that awaits its repointing may be running, and must not be reported as a leftover.
    if (!isRepointed(history.getConsumerState(consumer.name))) return outages;
    const leftovers = (await driver.describeLeftovers?.(runtime, consumer)) ?? [];
    return [...outages, ...leftovers];
  };
  const linesOfEachConsumer = await Promise.all(args.consumers.map(describeConsumer));
  return linesOfEachConsumer.flatMap(abridgeHostLines).map((text) => ({ level: "warning", text }));
}

function describeUnfinishedRepointings({ args, history }: MigrationContext): Finding[] {
  if (history.finalized) return [];
  return listUnsettledConsumers({ args, history }).map((name) =>
    createFinding("warning", `the repointing of ${name} has not finished.`, advise`To finish it, run ${UP}.`),
  );
}

/**
 * Shows only the first lines, because one cause, such as a jump host that is down, can give every host of a fleet its
 * own.
 */
function abridgeHostLines(lines: readonly string[]): readonly string[] {
  const omittedCount = lines.length - MAX_LISTED_HOSTS;
  return omittedCount > 1 ? [...lines.slice(0, MAX_LISTED_HOSTS), `${omittedCount} more like these`] : lines;
}
