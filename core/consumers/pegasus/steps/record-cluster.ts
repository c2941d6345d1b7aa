/**
 * The step that records the state of a Pegasus cluster before its meta servers ("metas") stop, as the baseline for the
 * verification and for restoring the meta level. The record is the step's result in the journal, and is also saved in
 * a file on a meta's host (`record-file.ts`).
 *
 * A new record needs a leading meta (`record-running-cluster.ts`). There may be none, as when an interrupted move has
 * already stopped the metas, or a rollback rescues a broken cluster. An earlier record is then reused
 * (`earlier-records.ts`), unless the cluster has to be healthy, as at the start of a migration:
 *
 * | situation           | meaning                                     | if it has to be healthy | otherwise  |
 * | ------------------- | ------------------------------------------- | ----------------------- | ---------- |
 * | `all stopped`       | no meta runs                                | reuse                   | reuse      |
 * | `no answer`         | a meta runs, but no leader answers          | refuse                  | reuse      |
 * | `undeclared leader` | the answer names no declared meta as leader | refuse                  | reuse      |
 * | `declared leader`   | a declared meta leads                       | new record              | new record |
 *
 * The record to reuse is the first of these that exists:
 *
 * 1. The one in the file, if this very run has written it, and has then been interrupted and started over.
 * 2. The one in the plan, if a recovery has made it from the user's arguments.
 * 3. The one in the file, if all metas are stopped.
 * 4. The one in the plan, which was the last in the journal. Its move may be _unfinished_: it has stopped the metas, and
 *    they have not been repointed since.
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { wereMetasStoppedEarlier, type ClusterState, type PegasusMove } from "../facts";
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
import {
  adaptRecordToMove,
  chooseRecordToReuse,
  findRecordOfThisRun,
  findRecordOfUnfinishedMove,
  type EarlierRecords,
} from "./earlier-records";
import { clusterParams, toClusterParams } from "./params";
import { locateRecordFile, readSavedRecord, writeRecordFile } from "./record-file";
import { recordRunningCluster } from "./record-running-cluster";
import { markSavedSettingsOutdated } from "./record-settings";

/**
 * How long to wait for replica servers to report as ALIVE to a restarted meta. That normally takes one 3 s heartbeat.
 */
const BEACON_TIMEOUT_MS = 30_000;

const params = clusterParams.extend({
  // `copiesOver` switches `refuseOverwriting` on. `since` is the id of the unfinished move, if there is one.
  ...overwritingParams.shape,
  /** Whether the cluster has to be healthy and fully readable. */
  mustBeHealthy: z.boolean(),
  /** The record that was known when the step was planned. */
  recordInPlan: recordSchema.optional(),
  /** The lease settings to assume for a replica server that does not report its own. */
  assumedLease: leaseSchema,
});
type RecordContext = Context<typeof params>;

export function recordClusterStep(pegasus: PegasusMove, { toleratesIllHealth = false } = {}): Step {
  const { consumer, facts, to } = pegasus;
  // Neither a rollback nor a cluster whose metas an earlier move has stopped can be expected to be healthy.
  const isStartOfMigration = to.side === "target" && !wereMetasStoppedEarlier(facts);
  const mustBeHealthy = isStartOfMigration && !toleratesIllHealth;
  return recordCluster.step(pegasus, {
    id: getRecordStepId(consumer.name),
    host: facts.shell.on,
    params: {
      ...toClusterParams(pegasus),
      ...toOverwritingParams(pegasus),
      mustBeHealthy,
      recordInPlan: facts.record,
      assumedLease: readLeaseSettings(findAnyConfig(facts)),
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

type Situation =
  | { readonly kind: "all stopped" }
  | { readonly kind: "no answer"; readonly reason: string }
  | { readonly kind: "undeclared leader" | "declared leader"; readonly cluster: ClusterState };

async function recordOrReuse(context: RecordContext): Promise<ClusterRecord> {
  const { mustBeHealthy } = context.params;
  const earlierRecords = await readEarlierRecords(context);
  // Record nothing if the move's copy would overwrite what a meta has written to the destination.
  await refuseOverwriting(context, listDeclaredMetas(context));

  const situation = await observeSituation(context);
  if (situation.kind === "declared leader") return makeNewRecord(context, situation.cluster, earlierRecords);
  if (mustBeHealthy && situation.kind === "no answer") throw noMetaLeadsError(situation.reason);
  // Recording begins by checking the cluster against the arguments, and refuses with exactly what is wrong.
  if (mustBeHealthy && situation.kind === "undeclared leader")
    return makeNewRecord(context, situation.cluster, earlierRecords);
  return reuseEarlierRecord(context, situation, earlierRecords);
}

/** An earlier record may be in the plan, or in the file on a meta's host. */
async function readEarlierRecords(context: RecordContext): Promise<EarlierRecords> {
  const { recordInPlan, since } = context.params;
  const saved = await readSavedRecord(locateRecordFile(context));
  return {
    inPlan: recordInPlan && { record: recordInPlan, isOfUnfinishedMove: since !== undefined },
    inFile: saved && { record: saved.record, isOfThisRun: saved.run === context.run },
  };
}

async function observeSituation(context: RecordContext): Promise<Situation> {
  if (await areAllMetasDown(context.runtime, listDeclaredMetas(context))) return { kind: "all stopped" };
  const report = await observeClusterAfterNodesRejoin(context);
  if (!report.ok) return { kind: "no answer", reason: report.reason };
  const { cluster } = report;
  return { kind: cluster.primary === undefined ? "undeclared leader" : "declared leader", cluster };
}

/**
 * Asks the leader for the cluster's state, normally once. Before a recovery, it asks until every replica server that was
 * ALIVE is ALIVE again. The metadata is rebuilt from only those servers, and they take time to report to a restarted meta.
 */
async function observeClusterAfterNodesRejoin(context: RecordContext): Promise<ClusterReport> {
  const { runtime, consumer } = context;
  const shell = getShellLocation(context);
  const metas = listDeclaredMetas(context);
  const earlierNodes = context.params.recordInPlan?.nodes ?? [];
  const expectedNodes = consumer.method === "recover" ? listAliveAddresses(earlierNodes) : [];
  const observeNodes = async () => {
    const report = await observeCluster(runtime, shell, metas);
    const missing = report.ok ? findMissingNodes(expectedNodes, report.cluster.nodes) : [];
    return { done: missing.length === 0, found: missing.join("; "), report };
  };
  const { report } = await waitFor(observeNodes, { timeoutMs: BEACON_TIMEOUT_MS, everyMs: 1000 });
  return report;
}

async function makeNewRecord(
  context: RecordContext,
  cluster: ClusterState,
  earlierRecords: EarlierRecords,
): Promise<ClusterRecord> {
  const { mustBeHealthy, assumedLease } = context.params;
  const record = await recordRunningCluster(context, cluster, {
    mustBeHealthy,
    assumedLease,
    recordOfThisRun: findRecordOfThisRun(earlierRecords),
    recordOfUnfinishedMove: findRecordOfUnfinishedMove(earlierRecords),
  });
  await writeRecordFile(locateRecordFile(context), record, context);
  return record;
}

async function reuseEarlierRecord(
  context: Context,
  situation: Situation,
  earlierRecords: EarlierRecords,
): Promise<ClusterRecord> {
  const metas = situation.kind === "all stopped" ? "all stopped" : "running without a leader";
  const record = chooseRecordToReuse(earlierRecords, metas);
  if (!record) throw explainMissingRecord(situation);

  // The tables' settings are saved on the hosts with each new record. If this run has made none, the saved settings are
  // marked as outdated. The exception is an unfinished recovery, whose saved settings are the only correct copy.
  if (!findRecordOfThisRun(earlierRecords))
    await markSavedSettingsOutdated(context, findRecordOfUnfinishedMove(earlierRecords));
  // Some fields of a record describe the move, such as since when clients have been paused. These are updated.
  return adaptRecordToMove(record, earlierRecords, context);
}

function explainMissingRecord(situation: Situation): MigrationError {
  if (situation.kind === "all stopped") return noMetaRunsError();
  if (situation.kind === "no answer") return noMetaLeadsError(situation.reason);
  return noMetaLeadsError("no meta server leads");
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
