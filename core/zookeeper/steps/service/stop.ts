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
 * `stop-behaviours.ts` has the functions for each purpose, and `stop-purpose.ts` says how a plan stores it.
 */
import { HostUnreachable } from "../../../engine/errors";
import { listSteps, type Plan, type Step } from "../../../engine/step";
import { toManualStartError } from "../../server/disable";
import type { Ensemble, Server } from "../../server/ensemble";
import { hasServingQuorum, waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/restart-member";
import {
  defineServerStep,
  isAboutToApply,
  NOT_APPLIED_YET,
  type StepContextFor,
} from "../definition/define-step";
import { getStartStepId, getStopStepId } from "../definition/step-ids";
import { seed } from "../seed/seed";
import { refuseEmptiedServer } from "./emptied-server";
import { STOP_BEHAVIOURS } from "./stop-behaviours";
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
    return STOP_BEHAVIOURS[purpose].observe(context);
  },
  apply: (context) => STOP_BEHAVIOURS[decodePurpose(context.params)].apply(context),
  undo: restartAbandonedServer,
  // The undo may skip a server, whose host may be gone for good, if the other servers form a quorum.
  canSkipUndo: ({ server }) => hasServingQuorum(server.ensemble),
});

/**
 * A server without a process normally counts as stopped, and its stop command is skipped. But a supervisor that was
 * never told to stop it would keep trying to start it. So in two cases the command must run once, even without a
 * process.
 */
function mustTellSupervisor(context: Context, purpose: StopPurpose): boolean {
  const { server } = context;
  // The server is known to have a supervisor, and may just be between two of its attempts.
  const { isSupervised } = server.ensemble.getCommands(server.name);
  // The commit kills the process directly, without telling whatever has started it.
  const wasKilledByCommit = purpose === "retire";
  if (!isSupervised && !wasKilledByCommit) return false;

  // The command has yet to run, unless this process has just applied the step, or the journal records the step as done.
  return isAboutToApply(context);
}

async function restartAbandonedServer(context: Context): Promise<void> {
  const { server } = context;
  try {
    await refuseEmptiedServer(server, context.params.seedZxid);
    // A snapshot that reaches `expectedZxid` proves that a member still has its data, so that it may start before its peers.
    await restartMember(server, {
      startableMembers: server.ensemble,
      expectedZxid: findCopiedUpToZxid(context),
      reporter: context,
    });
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
