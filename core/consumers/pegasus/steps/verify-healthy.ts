/**
 * The last step of repointing a Pegasus cluster, which verifies that the cluster works on the destination, and
 * measures the pause that its clients have seen. There are two kinds:
 *
 * - `verifyHealthy` follows a move that has stopped all meta servers, and compares the cluster with its recorded
 * state. It must precede resuming the writers, whose changes would invalidate the comparison.
 * - `verifyServing` follows a rolling restart, during which users may have changed the cluster.
 */
import type { Step } from "../../../engine/step";
import type { ObservedPause } from "../../../engine/timeline";
import { createAlwaysApplyObserver, nameParam } from "../../../zookeeper/steps/definition/define-step";
import type { ClusterState, MetaFacts, PegasusMove } from "../facts";
import { computeClientPause, describeLeaderlessTime, type RepointingTimes } from "../pause";
import { findUnbalancedPrimaries } from "../read/findings";
import { requireRecord, type ClusterRecord } from "../record";
import { toRepointing } from "../repointing";
import { verifyCluster, verifyServingCluster, type ExpectedClusterState } from "../verify";
import { getShellLocation, listDeclaredMetas, type Context } from "./context";
import { definePegasusStep } from "./define";
import { ensureMetaIsDown, getMetaDownStepId } from "./ensure-meta-is-down";
import { clusterParams, recordedParams, toClusterParams, toParamsWithClusterRecord } from "./params";
import { getRecordStepId, recordCluster } from "./record-cluster";
import { getRecordTablesAgainStepId, hasMetaRunSinceFence, recordTablesAgain } from "./record-tables-again";
import { getRestartStepId, restartMeta } from "./restart-meta";
import { getStartStepId, startMeta } from "./start-meta";
import { waitUntilVerified } from "./wait-until-verified";

const HEALTHY_CRITERIA =
  "every meta with the new hosts_list, one leads, level, nodes, tables and envs as before, every partition fully healthy, a read from each table";

/** `primary` is the meta that was started first. */
const params = recordedParams.extend({ primary: nameParam });
type VerifyContext = Context<typeof params>;

export function verifyHealthyStep(pegasus: PegasusMove, primary: MetaFacts): Step {
  return verifyHealthy.step(pegasus, {
    id: `healthy ${pegasus.consumer.name}`,
    host: pegasus.facts.shell.on,
    params: { ...toParamsWithClusterRecord(pegasus), primary: primary.name },
  });
}

export const verifyHealthy = definePegasusStep({
  kind: "pg.verifyHealthy",
  role: "verify",
  params,
  describe: () => ({
    action: `verify: ${HEALTHY_CRITERIA}`,
    brief: HEALTHY_CRITERIA,
    verifies: "the cluster is unchanged, and its tables can be read",
  }),
  observe: createAlwaysApplyObserver("healthy", "not verified yet"),
  async apply(context) {
    const { consumer, runtime } = context;
    const expected = toExpectedState(context);
    const { verification, cluster, writableAt, sawOutage, warnings } = await waitUntilVerified(context, {
      observe: () => verifyCluster(runtime, expected),
      record: expected.record,
      changedTablesAdvice: formatChangedTablesAdvice(expected),
    });
    const imbalance = consumer.method === "recover" ? describeImbalance(cluster) : [];
    const pause = measurePause(context, { writableAt, sawOutage });
    return { ...verification, ...pause, warnings: [...warnings, ...imbalance] };
  },
});

/** With `method: recover`, Pegasus has rebuilt its metadata on the destination. Otherwise the metadata was copied. */
function toExpectedState(context: VerifyContext): ExpectedClusterState {
  const { name, method, allowIncompleteMetadata, skipBadNodes } = context.consumer;
  const { record } = context.params;
  const isRecovery = method === "recover";
  return {
    repointing: toRepointing(context),
    consumer: name,
    shell: getShellLocation(context),
    metas: listDeclaredMetas(context),
    record,
    isRecovery,
    allowIncompleteMetadata,
    hasMetaRunSinceRecord: hasMetaRunSinceFence(context),
    tablesRecordedAgain: context.resultIfAny(recordTablesAgain, getRecordTablesAgainStepId(name))?.tables,
    // `skipBadNodes` accepts missing servers. A declared list cannot be compared, because the operator may have written
    // an address differently than Pegasus prints it.
    mayLackNodes: isRecovery && (skipBadNodes || record?.isDeclared),
  };
}

function measurePause(
  context: VerifyContext,
  { writableAt, sawOutage }: Pick<RepointingTimes, "writableAt" | "sawOutage">,
): ObservedPause {
  const { consumer, resultIfAny } = context;
  const { primary } = context.params;
  return computeClientPause(requireRecord(context.params), {
    isRecovery: consumer.method === "recover",
    interimLeadSeconds: resultIfAny(ensureMetaIsDown, getMetaDownStepId(primary))?.servedSeconds,
    ledAt: resultIfAny(startMeta, getStartStepId(primary))?.readyAt,
    writableAt,
    sawOutage,
  });
}

function describeImbalance({ nodes }: ClusterState): string[] {
  const counts = findUnbalancedPrimaries(nodes);
  if (counts.length === 0) return [];
  return [
    `the recovery has left the primaries unbalanced, and they serve all reads: ${counts.join(", ")}. To balance them, run ` +
      "`set_meta_level lively` in Pegasus's shell, wait until `nodes -d` shows even counts, and run `set_meta_level steady`.",
  ];
}

const SERVING_CRITERIA =
  "every meta with the new hosts_list, one leads, no table missing, every partition fully healthy, a read from each table";

/** The verification after a rolling restart. */
export function verifyServingStep(pegasus: PegasusMove): Step {
  return verifyServing.step(pegasus, {
    id: `healthy ${pegasus.consumer.name}`,
    host: pegasus.facts.shell.on,
    params: toClusterParams(pegasus),
  });
}

export const verifyServing = definePegasusStep({
  kind: "pg.verifyServing",
  role: "verify",
  params: clusterParams,
  describe: () => ({
    action: `verify: ${SERVING_CRITERIA}`,
    brief: SERVING_CRITERIA,
    verifies: "the cluster is healthy, and its tables can be read",
  }),
  observe: createAlwaysApplyObserver("healthy", "not verified yet"),
  async apply(context) {
    const record = context.resultIfAny(recordCluster, getRecordStepId(context.consumer.name));
    const expected = {
      repointing: toRepointing(context),
      shell: getShellLocation(context),
      metas: listDeclaredMetas(context),
      record,
    };
    const observe = () => verifyServingCluster(context.runtime, expected);
    const { verification, warnings } = await waitUntilVerified(context, { observe, record });
    return { ...verification, pauseSummary: describeFailover(context, record), warnings };
  },
});

/** @returns undefined unless this run has seen the leader's restart from beginning to end */
function describeFailover(
  { params: { metas }, resultIfAny }: Context,
  record: ClusterRecord | undefined,
): string | undefined {
  const durations = metas
    .map(({ name }) => resultIfAny(restartMeta, getRestartStepId(name))?.leaderlessSeconds)
    .filter((seconds) => seconds !== undefined);
  if (durations.length === 0) return undefined;
  return describeLeaderlessTime(`at most ${Math.max(...durations).toFixed(1)} s`, record?.leaseWindow);
}

/** A copy preserves changes to the tables, and only the operator can decide whether those changes were intended. */
function formatChangedTablesAdvice({ isRecovery, allowIncompleteMetadata }: ExpectedClusterState): string {
  if (isRecovery) return " If somebody changed a table meanwhile, change it back until the move is done.";
  if (allowIncompleteMetadata) return "";
  return " If somebody dropped, created or changed a table meanwhile, allowIncompleteMetadata: true takes the tables as they are.";
}
