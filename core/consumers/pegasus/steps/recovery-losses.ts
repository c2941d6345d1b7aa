/**
 * Judges what Pegasus has lost in a _recovery_, in which it rebuilds its metadata from the replica servers, for the step in
 * `recover-metadata.ts`. Pegasus may report success together with _hints_ about missing servers and replicas. It reports
 * them only once, so every hint must reach the user, who has to accept the losses in one of two ways:
 *
 * | loss                                                     | accepted by                                          |
 * | -------------------------------------------------------- | ---------------------------------------------------- |
 * | a skipped server, an empty partition, or an unknown hint | a flag such as `skipBadNodes`, or by a consent token |
 * | a partition with too few replicas, or a missing table    | only a consent token in `acceptLoss`                 |
 *
 * The flags cannot accept the second row, because they are set before anybody can know that the list of replica servers
 * is incomplete.
 */
import { DecisionRequiredError } from "../../../engine/advice";
import type { Loss } from "../../../engine/consent";
import { advise } from "../../../engine/remedy";
import { withEnsembleClient } from "../ensemble-client";
import { stopService } from "../meta-service";
import type { RecoveryHint } from "../read/recover";
import { requireRecord } from "../record";
import { isDropped, readTables } from "../table-znodes";
import { getMetadataRoot, getStepMetaServer, type RecoveryContext } from "./context";
import { listRecoveryNodes } from "./recovery-nodes";

/**
 * @returns descriptions of the accepted losses
 * @throws DecisionRequiredError, after stopping the meta server, unless the user has accepted every loss
 */
export async function acceptLossesOrStopMeta(
  context: RecoveryContext,
  hints: readonly RecoveryHint[],
): Promise<string[]> {
  const missingTables = await findMissingTables(context);
  const lossDescriptions = [...hints.map(formatHint), ...missingTables];
  if (lossDescriptions.length === 0) return [];

  const needsToken = missingTables.length > 0 || hints.some(({ kind }) => kind === "fewer-replicas");
  if (!needsToken && hasAnyLossFlag(context)) return lossDescriptions;
  const consentRequest = buildConsentRequest(context, lossDescriptions);
  if (context.runtime.consent.accepts(consentRequest)) return lossDescriptions;

  // A running meta would serve these tables, and overwrite the missing replicas when it repairs the partitions. With the
  // meta stopped, the next run starts over and recovers again.
  await stopService(getStepMetaServer(context));
  throw recoveredWithLossesError(context, lossDescriptions, consentRequest);
}

/**
 * The flags are not matched with the hints. Pegasus skips a server or empties a partition only if the flag for that was
 * passed to it, and otherwise fails the recovery.
 */
function hasAnyLossFlag({ consumer }: RecoveryContext): boolean {
  return consumer.allowIncompleteMetadata || consumer.skipBadNodes || consumer.skipLostPartitions;
}

/** The token is a hash of this request, so it accepts only these losses, in this move, with these replica servers. */
function buildConsentRequest(context: RecoveryContext, lossDescriptions: readonly string[]): Loss {
  const { consumer, to } = context;
  const { since: stoppingMoveId } = context.params;
  return {
    kind: "pegasus-recovery",
    continues: to.side,
    run: stoppingMoveId,
    evidence: [consumer.name, listRecoveryNodes(context).toSorted(), lossDescriptions.toSorted()],
    // These two fields describe lost transactions of ZooKeeper, of which there are none here.
    hosts: [],
    zxid: undefined,
    // This completes the sentence "The target would continue …".
    outcome: `with only the records of ${consumer.name} that this recovery has found`,
  };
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
  lossDescriptions: readonly string[],
  consentRequest: Loss,
): DecisionRequiredError {
  const avoidLoss = requireRecord(params).isDeclared
    ? "If a replica server is missing from replicaServers, add it, and run pulumi up. "
    : "";
  return new DecisionRequiredError(
    "pegasus-recovered-with-losses",
    `Pegasus has rebuilt its tables from the replica servers, but some records may be lost: ${lossDescriptions.join("; ")}. ` +
      "The meta server was stopped again, so the cluster does not serve. Moving back to the other ensemble would not help, " +
      "because that rebuilds the tables from the same replica servers.",
    {
      advice: advise`${avoidLoss}To proceed without those records, active must be ${to.side}. ${runtime.consent.offer(consentRequest)}`,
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
