/**
 * Makes a new record of a Pegasus cluster (`../record.ts`) from what its leading meta server ("meta") reports, for the
 * step in `record-cluster.ts`.
 *
 * An interrupted move may already have disturbed the cluster, for example by lowering its meta level. The values that
 * such a move can have changed are therefore carried over from the record that was made before it.
 */
import { MigrationError, Refusal } from "../../../engine/errors";
import { findHealthProblems } from "../check-cluster";
import { checkMetasMatch } from "../check-declaration";
import type { ClusterState } from "../facts";
import { stripChroot } from "../hosts-list";
import { computeLeaseWindow, observeLeases, type Lease } from "../leases";
import { readConfiguredLevel } from "../level";
import { isWritable } from "../read/findings";
import type { ClusterRecord } from "../record";
import { getShellLocation, listDeclaredMetas, type Context } from "./context";
import type { EarlierRecords } from "./earlier-records";
import { recordTableSettings } from "./record-settings";
import { getTryReadsStepId, tryReads } from "./try-reads";
import { requireTablesSynced } from "./wait-for-table-sync";

interface RecordingOptions {
  readonly earlier: EarlierRecords;
  readonly mustBeHealthy: boolean;
  /** The lease settings of a replica server that does not report its own. */
  readonly assumedLease: Lease;
}

export async function recordRunningCluster(
  context: Context,
  cluster: ClusterState,
  { earlier, mustBeHealthy, assumedLease }: RecordingOptions,
): Promise<ClusterRecord> {
  requireTablesSynced(context, cluster.apps);
  if (mustBeHealthy) requireHealthyAsDeclared(context, cluster);
  const observed = await observeRecord(context, cluster, assumedLease);
  await recordTableSettings(context, cluster, {
    areRequired: mustBeHealthy,
    unfinishedMove: earlier.ofUnfinishedMove,
  });
  return carryOverEarlierValues(observed, earlier);
}

/** @throws if the declared metas are not those of the cluster, or if a partition is not fully healthy */
function requireHealthyAsDeclared(context: Context, cluster: ClusterState): void {
  const mismatches = checkMetasMatch(context.consumer.name, listDeclaredMetas(context), cluster.info);
  if (mismatches.length > 0) throw new Refusal(mismatches);
  const problems = findHealthProblems(cluster);
  if (problems.length > 0) {
    throw new MigrationError(
      "pegasus-unhealthy-at-fence",
      `${problems.join("; ")}. Every partition must be fully healthy before the metas stop. Repair the Pegasus cluster, and run the same command again.`,
    );
  }
}

async function observeRecord(
  context: Context,
  cluster: ClusterState,
  assumedLease: Lease,
): Promise<ClusterRecord> {
  const { runtime, consumer } = context;
  const metas = listDeclaredMetas(context);
  const firstMeta = metas[0]?.name ?? "";

  // A replica server keeps serving without a meta until its *lease* expires. Part of that time is needed to find a
  // restarted meta, which takes longer the more metas there are to try.
  const leases = await observeLeases(runtime.host(firstMeta), cluster.nodes, assumedLease);
  const leaseWindow = computeLeaseWindow(leases, metas.length);

  // The level in force differs from the configured level only if too few replica servers are alive. Pegasus then stops
  // repairing partitions, and calls its level `freezed`.
  const configuredLevel = await readConfiguredLevel(runtime, getShellLocation(context), cluster.info.level);
  const isFreezedByPegasus = configuredLevel !== cluster.info.level;

  const readableTableIds = context.resultIfAny(tryReads, getTryReadsStepId(consumer.name))?.readable;
  return {
    primary: cluster.primary ?? firstMeta,
    level: configuredLevel,
    freezed: isFreezedByPegasus,
    root: cluster.info.zookeeperRoot,
    hostsList: stripChroot(cluster.info.zookeeperHosts),
    nodes: cluster.nodes,
    apps: cluster.apps,
    recovers: consumer.method === "recover",
    // Every record has `leaseSeconds`, whereas a record that is made without a leader has no `leaseWindow`.
    leaseSeconds: leaseWindow.stoppedAfter,
    leaseWindow,
    readable: readableTableIds,
  };
}

function carryOverEarlierValues(
  observed: ClusterRecord,
  { ofThisRun, ofUnfinishedMove }: EarlierRecords,
): ClusterRecord {
  // If clients have not been served since an unfinished move stopped the metas, their pause must count from that stop.
  const isStillPaused = ofUnfinishedMove !== undefined && !isWritable(observed.apps);
  const stoppedAt = isStillPaused ? ofUnfinishedMove.stoppedAt : undefined;

  // The record from before the interruption: of this run if it has begun again, or else of the unfinished move.
  const undisturbed: Partial<ClusterRecord> = ofThisRun ?? ofUnfinishedMove ?? {};
  return {
    ...observed,
    // A run that begins again would find the level `blind`, which it has set itself. After an interrupted repointing,
    // the metas have the level from their config.ini. Neither is the level that the operator had set.
    level: undisturbed.level ?? observed.level,
    // The verification accepts the level `freezed` if either record has found the cluster at that level.
    freezed: observed.freezed || undisturbed.freezed === true,
    // After an interrupted repointing, a table may be unreadable only because the cluster has not recovered yet.
    readable: undisturbed.readable ?? observed.readable,
    stoppedAt,
  };
}
