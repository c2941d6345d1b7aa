/**
 * The step that stops one server. What else it does depends on the purpose of the stop:
 *
 * | purpose   | planned for                                    | disables the server | an undo starts it |
 * | --------- | ---------------------------------------------- | ------------------- | ----------------- |
 * | `abandon` | a server that must accept no more writes       | yes                 | yes               |
 * | `retire`  | a server of `from`, once the move is committed | yes                 | no                |
 * | `replace` | a server whose data the plan replaces          | when starting over  | no                |
 * | `plain`   | a server that the plan starts again as it is   | when starting over  | no                |
 *
 * {@link BEHAVIOURS} has the functions for each purpose, and `stop-purpose.ts` says how a plan stores it.
 */
import { HostUnreachable } from "../../../engine/errors";
import { listSteps, type Observation, type Plan, type Step } from "../../../engine/step";
import { discardClosedState } from "../../server/closed";
import { hasBackup } from "../../server/data/backup";
import { hasStartBlockingTxnLog, toManualStartError } from "../../server/disable";
import type { Ensemble, Server } from "../../server/ensemble";
import { hasServingQuorum, waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/restart-member";
import type { StopCheckOccasion } from "../../server/server-options";
import {
  defineServerStep,
  isAboutToApply,
  NOT_APPLIED_YET,
  type StepContextFor,
} from "../definition/define-step";
import { getBackUpStepId, getStartStepId, getStopStepId } from "../definition/step-ids";
import { seed } from "../seed/seed";
import { refuseEmptiedServer } from "./emptied-server";
import { decodePurpose, encodePurpose, STOP_KIND, stopParams, type StopPurpose } from "./stop-purpose";

type Context = StepContextFor<typeof stopParams, { readonly server: Server }>;

/**
 * Plans a stop with the purpose `abandon`. If the run is interrupted, a reboot of the host may restart the server. The step
 * is therefore `lasting`: a resumed run checks it again, and starts over if the server is no longer stopped and disabled.
 *
 * @param receivedSeedZxid the zxid of the seed that an earlier move gave the server. If the server has lost that data, an
 *   undo does not start it
 */
export function abandonStep(
  ensemble: Ensemble,
  { name }: Pick<Server, "name">,
  receivedSeedZxid?: string,
): Step {
  const server = ensemble.server(name);
  const params = { ...encodePurpose("abandon"), seedZxid: receivedSeedZxid };
  return stop.step({ server }, { id: getStopStepId(server), params, lasting: true });
}

/** Plans the stop of a server that the plan starts again. A resumed run checks the step again only until that start. */
export function stopStep(
  ensemble: Ensemble,
  { name }: Pick<Server, "name">,
  purpose: "replace" | "plain",
): Step {
  const server = ensemble.server(name);
  const params = encodePurpose(purpose);
  return stop.step({ server }, { id: getStopStepId(server), params, holdsUntil: getStartStepId(server) });
}

/** Plans a stop with the purpose `retire`. The step is not `lasting`, because a committed run must never start over. */
export function retireStep(server: Server, note?: "no answer"): Step {
  return stop.step({ server }, { id: getStopStepId(server), params: { ...encodePurpose("retire"), note } });
}

/** Lists the hosts for which the plan has a {@link retireStep}. */
export function listRetiredHosts(plan: Plan): string[] {
  return listSteps(plan)
    .filter((step) => step.kind === stop.kind && step.params["isFinal"])
    .map(({ host }) => host);
}

export const stop = defineServerStep({
  kind: STOP_KIND,
  role: "fence",
  params: stopParams,
  describe: ({ params }) => ({
    action: params.note === undefined ? "stop" : `stop (${params.note})`,
    // The engine undoes only a step that describes its undo, so `undo` below runs only for an abandoned server.
    undo: decodePurpose(params) === "abandon" ? "start" : undefined,
  }),
  async observe(context) {
    const purpose = decodePurpose(context.params);
    if (mustTellSupervisor(context, purpose)) return NOT_APPLIED_YET;
    return BEHAVIOURS[purpose].observe(context);
  },
  apply: (context) => BEHAVIOURS[decodePurpose(context.params)].apply(context),
  undo: restartAbandonedServer,
  // The undo may skip a server, whose host may be gone for good, if the other servers form a quorum.
  canSkipUndo: ({ server }) => hasServingQuorum(server.ensemble),
});

interface Behaviour {
  observe(context: Context): Promise<Observation<never>>;
  apply(context: Context): Promise<void>;
}

const BEHAVIOURS: Readonly<Record<StopPurpose, Behaviour>> = {
  abandon: { observe: (context) => observeDisabled(context, "step"), apply: stopAndDisable },
  // The commit has just killed a retired server, and consumers are waiting, so the quick check of a cutover is used.
  retire: { observe: (context) => observeDisabled(context, "cutover"), apply: retireServer },
  replace: { observe: observeReadyForNewData, apply: stopTemporarily },
  plain: { observe: ({ server }) => server.observeStopped("step"), apply: stopTemporarily },
};

/**
 * Whether the stop command must run even if the server has no process, because a supervisor would keep trying to start it.
 * A supervised server may be between two such attempts, and the commit kills a server without telling its supervisor.
 * The command needs to run only once, in this process or in an earlier one that has journaled the step.
 */
function mustTellSupervisor(context: Context, purpose: StopPurpose): boolean {
  const { server } = context;
  const { isSupervised } = server.ensemble.getCommands(server.name);
  const mayBeRestarted = purpose === "retire" || Boolean(isSupervised);
  return mayBeRestarted && isAboutToApply(context);
}

/**
 * The step is done if the server is both stopped and disabled.
 * @param occasion decides how long to wait for an address of the server that neither accepts nor refuses a connection
 */
async function observeDisabled(
  { server, applied, log }: Context,
  occasion: StopCheckOccasion,
): Promise<Observation<never>> {
  const [stopped, isDisabled] = await Promise.all([server.observeStopped(occasion), server.isDisabled()]);
  if (!stopped.done || isDisabled) return stopped;
  if (!applied) return { done: false, found: "stopped but not disabled, and may have run since" };
  // This process has just tried to disable the server and failed, as on a read-only disk. That must not block a rollback.
  log("stopped, but could not be disabled: make sure that nobody starts it");
  return stopped;
}

/**
 * The step is done if the server is stopped. If somebody has emptied its new `version-2` while the run was interrupted, the
 * step counts as reverted too. The resumed run then starts over, and so prepares and fills that directory again.
 */
async function observeReadyForNewData(context: Context): Promise<Observation<never>> {
  const stopped = await context.server.observeStopped("step");
  if (stopped.done && (await hasLostPreparedFiles(context)))
    return { done: false, found: "stopped, but its version-2 was emptied or removed" };
  return stopped;
}

/** The backup step leaves a start-blocking log in the new `version-2`. Only the server's start step may remove that log. */
async function hasLostPreparedFiles(context: Context): Promise<boolean> {
  const { server } = context;
  const wasPrepared = context.has(getBackUpStepId(server));
  if (!wasPrepared) return false;
  return !(await hasStartBlockingTxnLog(server.host, server.ensemble));
}

/** Does not wait for the end of the stop command (`detach`), which shortens the write pause. */
async function stopAndDisable({ server }: Context): Promise<void> {
  await server.stop({ disable: true, detach: true });
}

async function retireServer(context: Context): Promise<void> {
  await stopAndDisable(context);
  // The earlier move to this server kept clients out with a firewall rule. That rule is still there if that move's
  // commit never reached this host, so remove it.
  await discardClosedState(context.server);
}

async function stopTemporarily({ server, run }: Context): Promise<void> {
  // If this run has backed up the server's own data already, it is starting over, and the server holds its earlier copy.
  // The server is then disabled, so that no supervisor restarts it on that copy.
  const holdsEarlierCopy = await hasBackup(server, run);
  await server.stop({ disable: holdsEarlierCopy });
}

async function restartAbandonedServer(context: Context): Promise<void> {
  const { server } = context;
  try {
    await refuseEmptiedServer(server, context.params.seedZxid);
    await restartMember(server, { peers: server.ensemble, expectedZxid: findCopiedUpToZxid(context) });
  } catch (error) {
    throw error instanceof HostUnreachable ? toManualStartError(server, error) : error;
  }
  await waitForLeader(server.ensemble);
}

/** The last zxid that this run has copied from the server's ensemble into its seed. Undefined if it has made no seed. */
function findCopiedUpToZxid(context: Context): bigint | undefined {
  const seeded = context.resultIfAny(seed);
  return seeded && BigInt(seeded.lastZxid);
}
