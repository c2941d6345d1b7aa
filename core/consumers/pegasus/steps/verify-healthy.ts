/**
 * Verifies that the cluster works on the destination and matches its recorded state. This must precede resuming the
 * writers, whose changes would invalidate the comparison.
 */
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { toDestinationEnsemble } from "../destination-ensemble";
import type { PegasusMove } from "../observe";
import {
  verifyCluster,
  verifyServingCluster,
  type ClusterObservation,
  type ClusterVerification,
  type ExpectedClusterState,
} from "../verify";
import {
  clusterParams,
  definePegasusStep,
  getShellLocation,
  listDeclaredMetas,
  recordedParams,
  toClusterParams,
  toParamsWithClusterRecord,
  type Context,
} from "./define";
import { getRecordStepId, recordCluster } from "./record-cluster";
import { getRecordTablesAgainStepId, hasMetaRunSinceFence, recordTablesAgain } from "./record-tables-again";
import { getLeasesStepId, waitForLeases } from "./wait-for-leases";

const VERIFIED =
  "every meta with the new hosts_list, one leads, level, nodes, tables and envs as before, every partition fully healthy";

/** How long reads and writes were stopped during a recovery, for the report. */
type Outage = {
  readonly leases: string;
  readonly takingOver: string;
};

export function verifyHealthyStep(pegasus: PegasusMove): Step {
  return verifyHealthy.step(pegasus, {
    id: `healthy ${pegasus.consumer.name}`,
    host: pegasus.facts.shell.on,
    params: toParamsWithClusterRecord(pegasus),
  });
}

function toExpectedState(context: Context<typeof recordedParams>): ExpectedClusterState {
  const { name, method, acceptLost, skipBadNodes } = context.consumer;
  return {
    ...toDestinationEnsemble(context),
    consumer: name,
    shell: getShellLocation(context),
    metas: listDeclaredMetas(context),
    record: context.params.record,
    mayReturn: method === "recover" && acceptLost,
    mayChange: method === "recover" ? undefined : acceptLost,
    mayLackNodes: method === "recover" && skipBadNodes,
  };
}

export const verifyHealthy = definePegasusStep({
  kind: "pg.verifyHealthy",
  role: "verify",
  params: recordedParams,
  describe: () => ({
    action: `verify: ${VERIFIED}`,
    brief: VERIFIED,
    verifies: "the cluster is unchanged",
  }),
  observe: async (context) =>
    context.applied ? observeVerification(context) : { done: false, found: "not verified yet" },
  async apply(context) {
    const result = await waitUntilVerified(
      context,
      () => observeVerification(context),
      formatChangedTablesAdvice(toExpectedState(context)),
    );
    const stopped = measureOutage(context);
    if (stopped) context.log(`reads and writes were stopped ${stopped.leases}, then ${stopped.takingOver}`);
    return { ...result, ...stopped };
  },
});

const SERVING =
  "every meta with the new hosts_list, one leads, no table missing, every partition fully healthy";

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
  describe: () => ({ action: `verify: ${SERVING}`, brief: SERVING, verifies: "the cluster is healthy" }),
  observe: createAlwaysApplyObserver("healthy", "not verified yet"),
  apply: (context) =>
    waitUntilVerified(context, () =>
      verifyServingCluster(context.runtime, {
        ...toDestinationEnsemble(context),
        shell: getShellLocation(context),
        metas: listDeclaredMetas(context),
        record: context.resultIfAny(recordCluster, getRecordStepId(context.consumer.name)),
      }),
    ),
});

/** @throws MigrationError after `healthTimeoutSeconds`, or as soon as a difference is known to be permanent */
async function waitUntilVerified(
  { consumer, log }: Context,
  observe: () => Promise<ClusterObservation>,
  advice = "",
): Promise<ClusterVerification> {
  let last = "";
  const { found, result, isPermanent } = await waitFor(
    async () => {
      const observation = await observe();
      if (!observation.done && observation.found !== last) log((last = observation.found));
      return { ...observation, done: observation.done || observation.isPermanent === true };
    },
    { timeoutMs: consumer.healthTimeoutSeconds * 1000, everyMs: 1000 },
  );
  if (result) return result;
  const summary = isPermanent
    ? "the cluster differs from what was expected, and waiting would not change that"
    : `the Pegasus cluster is not healthy ${consumer.healthTimeoutSeconds} s after the metas started`;
  throw new MigrationError(
    "pegasus-not-verified",
    `${summary}: ${found}. Check the metas' logs, and \`ls -d\`, \`nodes -d\`, \`ddd_diagnose\` in Pegasus's shell. Fix the cause, and run the same command again.${advice}`,
  );
}

function observeVerification(context: Context<typeof recordedParams>): Promise<ClusterObservation> {
  return verifyCluster(context.runtime, toExpectedState(context), {
    workedSince: hasMetaRunSinceFence(context),
    recordedAgain: context.resultIfAny(recordTablesAgain, getRecordTablesAgainStepId(context.consumer.name))
      ?.tables,
  });
}

/**
 * Measures the two parts of a recovery's outage: the wait for the leases to expire, and the time until clients were
 * served again.
 */
function measureOutage({ consumer, resultIfAny }: Context): Outage | undefined {
  const waited = resultIfAny(waitForLeases, getLeasesStepId(consumer.name));
  if (!waited) return undefined;
  const seconds = (new Date().getTime() - Date.parse(waited.endedAt)) / 1000;
  return {
    leases: `for ${waited.seconds} s at most, until the leases had run out`,
    takingOver: `for ${seconds.toFixed(1)} s, until the replica servers had taken over every partition`,
  };
}

/** A copy preserves changes to the tables, and only the operator can decide whether those changes were intended. */
function formatChangedTablesAdvice({ mayChange }: ExpectedClusterState): string {
  if (mayChange === undefined)
    return " If somebody changed a table meanwhile, change it back until the move is done.";
  if (mayChange) return "";
  return " If somebody dropped, created or changed a table meanwhile, acceptLost: true takes the tables as they are.";
}
