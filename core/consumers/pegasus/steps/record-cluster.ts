/**
 * The step that records the state of a Pegasus cluster before its meta servers ("metas") stop, as the baseline for the
 * verification and for restoring the meta level. The record is the step's result in the journal, and is also saved in
 * a file on a meta's host (`record-file.ts`).
 *
 * A new record needs a leading meta (`record-running-cluster.ts`). There may be none, as when an interrupted move has
 * already stopped the metas, or a rollback rescues a broken cluster. An earlier record is then reused
 * (`earlier-records.ts`), unless the cluster has to be healthy, as at the start of a migration:
 *
 * | situation                                   | if it has to be healthy | otherwise  |
 * | ------------------------------------------- | ----------------------- | ---------- |
 * | every meta is stopped                       | reuse                   | reuse      |
 * | a meta runs, but no leader answers          | refuse                  | reuse      |
 * | the answer names no declared meta as leader | refuse                  | reuse      |
 * | a declared meta leads                       | new record              | new record |
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { isFenced, type PegasusMove } from "../facts";
import { leaseSchema, readLeaseSettings } from "../leases";
import { overwritingParams, refuseOverwriting, toOverwritingParams } from "../overwriting";
import { observeCluster, type ClusterReport } from "../query-cluster";
import { findMissingNodes } from "../read/findings";
import { listAliveAddresses } from "../read/nodes";
import { recordSchema, type ClusterRecord } from "../record";
import { areAllMetasDown } from "../running-metas";
import { findAnyConfig } from "../znodes";
import { getShellLocation, listDeclaredMetas, type Context } from "./context";
import { definePegasusStep } from "./define";
import { reuseWhileMetasDown, reuseWithoutLeader, type EarlierRecords } from "./earlier-records";
import { clusterParams, toClusterParams } from "./params";
import { locateRecordFile, readSavedRecord, writeRecordFile } from "./record-file";
import { recordRunningCluster } from "./record-running-cluster";

/**
 * How long to wait for replica servers to report as ALIVE to a restarted meta. That normally takes one 3 s heartbeat.
 */
const BEACON_TIMEOUT_MS = 30_000;

const params = clusterParams.extend({
  // These include `since`, the id of an earlier move that has stopped the metas and is still unfinished.
  ...overwritingParams.shape,
  /** Whether the cluster has to be healthy and fully readable. */
  strict: z.boolean(),
  /** The record that was known when the step was planned. */
  earlier: recordSchema.optional(),
  /** The lease settings to assume for a replica server that does not report its own. */
  lease: leaseSchema,
});
type RecordContext = Context<typeof params>;

export function recordClusterStep(pegasus: PegasusMove, { toleratesIllHealth = false } = {}): Step {
  const { consumer, facts, to } = pegasus;
  // Neither a rollback nor a cluster whose metas an earlier move has stopped can be expected to be healthy.
  const isStartOfMigration = to.side === "target" && !isFenced(facts);
  return recordCluster.step(pegasus, {
    id: getRecordStepId(consumer.name),
    host: facts.shell.on,
    params: {
      ...toClusterParams(pegasus),
      ...toOverwritingParams(pegasus),
      strict: isStartOfMigration && !toleratesIllHealth,
      earlier: facts.record,
      lease: readLeaseSettings(findAnyConfig(facts)),
    },
  });
}

export function getRecordStepId(consumer: string): string {
  return `record ${consumer}`;
}

export const recordCluster = definePegasusStep({
  kind: "pg.record",
  role: "prepare",
  params,
  result: recordSchema,
  describe: () => ({
    action: "back up cluster_info, nodes -d and ls -a -d into the journal, and the envs beside it",
  }),
  observe: createAlwaysApplyObserver("recorded", "not recorded by this process"),
  apply: recordOrReuse,
});

async function recordOrReuse(context: RecordContext): Promise<ClusterRecord> {
  const { strict: mustBeHealthy, lease: assumedLease } = context.params;
  const metas = listDeclaredMetas(context);
  const earlier = await readEarlierRecords(context);
  // Record nothing if the move's copy would overwrite what a meta has written to the destination.
  await refuseOverwriting(context, metas);

  if (await areAllMetasDown(context.runtime, metas)) {
    const reused = await reuseWhileMetasDown(context, earlier);
    if (!reused) throw noMetaRunsError();
    return reused;
  }

  const report = await observeClusterOnceNodesReport(context);
  if (!report.ok) {
    if (mustBeHealthy) throw noMetaLeadsError(report.reason);
    return reuseOrRefuse(context, earlier, report.reason);
  }
  // If the cluster has to be healthy, `recordRunningCluster` refuses this case, and says exactly what is wrong.
  const hasDeclaredLeader = report.cluster.primary !== undefined;
  if (!hasDeclaredLeader && !mustBeHealthy) return reuseOrRefuse(context, earlier, "no meta server leads");

  const record = await recordRunningCluster(context, report.cluster, {
    earlier,
    mustBeHealthy,
    assumedLease,
  });
  await writeRecordFile(locateRecordFile(context), record, context);
  return record;
}

async function readEarlierRecords(context: RecordContext): Promise<EarlierRecords> {
  const { earlier: atPlanning, since: unfinishedMoveId } = context.params;
  const saved = await readSavedRecord(locateRecordFile(context));
  return {
    atPlanning,
    ofUnfinishedMove: unfinishedMoveId === undefined ? undefined : atPlanning,
    inFile: saved?.record,
    ofThisRun: saved?.run === context.run ? saved.record : undefined,
  };
}

/**
 * Asks the leader for the cluster's state, normally once. Before a recovery, it asks until every replica server that was
 * ALIVE is ALIVE again. The metadata is rebuilt from only those servers, and they take time to report to a restarted meta.
 */
async function observeClusterOnceNodesReport(context: RecordContext): Promise<ClusterReport> {
  const { runtime, consumer } = context;
  const shell = getShellLocation(context);
  const metas = listDeclaredMetas(context);
  const earlierNodes = context.params.earlier?.nodes ?? [];
  const expectedNodes = consumer.method === "recover" ? listAliveAddresses(earlierNodes) : [];
  const observeNodes = async () => {
    const report = await observeCluster(runtime, shell, metas);
    const missing = report.ok ? findMissingNodes(expectedNodes, report.cluster.nodes) : [];
    return { done: missing.length === 0, found: missing.join("; "), report };
  };
  const { report } = await waitFor(observeNodes, { timeoutMs: BEACON_TIMEOUT_MS, everyMs: 1000 });
  return report;
}

/** @param reason why no new record can be made, for the error if there is none to reuse */
async function reuseOrRefuse(
  context: Context,
  earlier: EarlierRecords,
  reason: string,
): Promise<ClusterRecord> {
  const reused = await reuseWithoutLeader(context, earlier);
  if (!reused) throw noMetaLeadsError(reason);
  return reused;
}

function noMetaRunsError(): MigrationError {
  return new MigrationError(
    "pegasus-no-meta-runs",
    "no meta server runs, so the tables and replica servers of the Pegasus cluster cannot be listed, and no earlier run has saved them. " +
      "Start the meta servers or, for a recovery, list the replica servers in replicaServers. Then run the same command again.",
  );
}

function noMetaLeadsError(reason: string): MigrationError {
  return new MigrationError(
    "pegasus-no-meta-leads",
    `${reason}. The Pegasus cluster's state cannot be recorded without a ` +
      "leading meta server. Check the metas' logs, and run the same command again once one leads.",
  );
}
