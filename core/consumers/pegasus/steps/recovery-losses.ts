/**
 * Judges what Pegasus has lost in a recovery that it reports as successful, for the step in `recover-metadata.ts`. The
 * meta server reports its hints about missing nodes and replicas only once, so every hint must reach the user.
 */
import { DecisionRequiredError } from "../../../engine/advice";
import type { Loss } from "../../../engine/consent";
import { advise } from "../../../engine/remedy";
import { stopService } from "../meta-service";
import { isDropped, readTables, withEnsembleClient } from "../metadata";
import type { RecoveryHint } from "../read/recover";
import { requireRecord } from "../record";
import { getMetadataRoot, getStepMetaServer, type RecoveryContext } from "./context";
import { listRecoveryNodes } from "./recovery-nodes";

/**
 * Requires that the user has accepted every loss. The consumer's flags, such as `skipBadNodes`, accept skipped servers
 * and partitions. Missing replicas and tables always need a consent token in `acceptLoss`, because the flags are set
 * before anybody can know that the list of replica servers is incomplete.
 * @returns descriptions of the accepted losses
 */
export async function requireLossesAccepted(
  context: RecoveryContext,
  hints: readonly RecoveryHint[],
): Promise<string[]> {
  const { consumer, runtime, to } = context;
  const missing = await findMissingTables(context);
  const losses = [...hints.map(formatHint), ...missing];
  if (losses.length === 0) return losses;
  const needsToken = missing.length > 0 || hints.some(({ kind }) => kind === "fewer-replicas");
  const hasLossFlag =
    consumer.allowIncompleteMetadata || consumer.skipBadNodes || consumer.skipLostPartitions;
  if (hasLossFlag && !needsToken) return losses;

  const loss: Loss = {
    kind: "pegasus-recovery",
    continues: to.side,
    run: context.params.since,
    hosts: [],
    zxid: undefined,
    evidence: [consumer.name, listRecoveryNodes(context).toSorted(), losses.toSorted()],
    outcome: `with only the records of ${consumer.name} that this recovery has found`,
  };
  if (runtime.consent.accepts(loss)) return losses;
  // A running meta would serve these tables, and overwrite the missing replicas when it repairs the partitions. With the
  // meta stopped, the next run starts over and recovers again.
  await stopService(getStepMetaServer(context));
  throw recoveredWithLossesError(context, losses, loss);
}

/** Pegasus gives no hint about a table of which it has found no replica at all. */
async function findMissingTables(context: RecoveryContext): Promise<string[]> {
  const { knownTables = [] } = requireRecord(context.params);
  if (knownTables.length === 0) return [];
  const rebuilt = await withEnsembleClient(context.to, (client) =>
    readTables(client, getMetadataRoot(context)),
  );
  const live = new Set(rebuilt.filter(({ app }) => app && !isDropped(app)).map(({ id }) => id));
  return knownTables
    .filter(({ id }) => !live.has(id))
    .map(({ id, name }) => `table ${name} (${id}), which an earlier move has recorded, is gone`);
}

/** The recovery returned ERR_OK but may have lost data, which only the user can accept. */
function recoveredWithLossesError(
  { runtime, params, to }: RecoveryContext,
  losses: readonly string[],
  loss: Loss,
): DecisionRequiredError {
  const avoidLoss = requireRecord(params).isDeclared
    ? "If a replica server is missing from replicaServers, add it, and run pulumi up. "
    : "";
  return new DecisionRequiredError(
    "pegasus-recovered-with-losses",
    `Pegasus has rebuilt its tables from the replica servers, but some records may be lost: ${losses.join("; ")}. ` +
      "The meta server was stopped again, so the cluster does not serve. Moving back to the other ensemble would not help, " +
      "because that rebuilds the tables from the same replica servers.",
    {
      advice: advise`${avoidLoss}To proceed without those records, active must be ${to.side}. ${runtime.consent.offer(loss)}`,
    },
  );
}

export function formatHint(hint: RecoveryHint): string {
  switch (hint.kind) {
    case "bad-node":
      return `node ${hint.node} answered ${hint.code}${hint.skipped ? ", skipped" : ""}`;
    case "lost-partition":
      return `partition ${hint.partition} has no replica left${hint.skipped ? ", now empty" : ""}`;
    case "fewer-replicas":
      return `partition ${hint.partition} had only ${hint.has} of ${hint.wants} replicas, writes may be lost`;
    case "other":
      return hint.text;
  }
}
