/**
 * Makes a new record of a Pegasus cluster (`../record.ts`) from what its leading meta server ("meta") reports, for the
 * step in `record-cluster.ts`:
 *
 * 1. Refuse a cluster that is not fit to be stopped.
 * 2. Observe what the report lacks: the replica servers' leases, and the configured meta level.
 * 3. Save the tables' settings on the metas' hosts.
 * 4. If an interrupted move has disturbed the cluster, keep the values from before that move.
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
import { recordTableSettings } from "./record-settings";
import { getTryReadsStepId, tryReads } from "./try-reads";
import { requireTablesSynced } from "./wait-for-table-sync";

interface RecordingOptions {
  readonly mustBeHealthy: boolean;
  /** The lease settings of a replica server that does not report its own. */
  readonly assumedLease: Lease;
  /** The record that this run has made before it was interrupted and began again, if that has happened. */
  readonly recordOfThisRun: ClusterRecord | undefined;
  /** The record of an earlier move that has stopped the metas, if their repointing has not finished. */
  readonly recordOfUnfinishedMove: ClusterRecord | undefined;
}

export async function recordRunningCluster(
  context: Context,
  cluster: ClusterState,
  { mustBeHealthy, assumedLease, recordOfThisRun, recordOfUnfinishedMove }: RecordingOptions,
): Promise<ClusterRecord> {
  // Before a recovery, an earlier step has waited until the replica servers know of every change to a table. No table may
  // have changed since. In any other move this checks nothing.
  requireTablesSynced(context, cluster.apps);
  if (mustBeHealthy) requireHealthyAsDeclared(context, cluster);

  const observed = await observeRecord(context, cluster, assumedLease);
  await recordTableSettings(context, cluster, {
    areRequired: mustBeHealthy,
    unfinishedMove: recordOfUnfinishedMove,
  });

  const recordBeforeInterruption = recordOfThisRun ?? recordOfUnfinishedMove;
  const record = recordBeforeInterruption
    ? keepUndisturbedValues(observed, recordBeforeInterruption)
    : observed;
  return { ...record, stoppedAt: findStartOfOngoingPause(observed, recordOfUnfinishedMove) };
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
  // The fallbacks for `firstMeta` and `primary` only satisfy the types. The arguments have at least one meta, and a cluster
  // without a declared leader has been refused by now, or is not recorded at all.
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

/** @param beforeInterruption may come from a file on a host, which is not validated, and so may lack a field */
function keepUndisturbedValues(
  observed: ClusterRecord,
  beforeInterruption: Partial<ClusterRecord>,
): ClusterRecord {
  return {
    ...observed,
    // The observed level may not be the operator's. A later step of the move sets the level `blind`, and a meta that was
    // restarted has the level from its config.ini.
    level: beforeInterruption.level ?? observed.level,
    // The verification accepts the level `freezed` if either record has found the cluster at that level.
    freezed: observed.freezed || beforeInterruption.freezed === true,
    // After an interrupted repointing, a table may be unreadable only because the cluster has not recovered yet.
    readable: beforeInterruption.readable ?? observed.readable,
  };
}

/** If clients have not been served since an unfinished move stopped the metas, their pause must count from that stop. */
function findStartOfOngoingPause(
  observed: ClusterRecord,
  recordOfUnfinishedMove: ClusterRecord | undefined,
): string | undefined {
  if (!recordOfUnfinishedMove || isWritable(observed.apps)) return undefined;
  return recordOfUnfinishedMove.stoppedAt;
}
