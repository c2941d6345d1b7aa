/**
 * Derives from the journal the steps that still have to run on hosts which were unreachable or broken during a move or an undo.
 * `deferred.ts` plans them, and `status` lists them. Contacts no host.
 */
import type { Run } from "../../engine/journal";
import { listSteps, type Step } from "../../engine/step";
import { listServerNames, type Ensemble, type Member } from "../../zookeeper/server/ensemble";
import { arm } from "../../zookeeper/steps/fence/arm";
import { exchangeOlderData } from "../../zookeeper/steps/older-data/exchange";
import { start, startStep } from "../../zookeeper/steps/service/start";
import { stop } from "../../zookeeper/steps/service/stop";
import { getRejoinStepId, rejoinStep } from "../../zookeeper/steps/undo/rejoin";
import { cleanStaging, trySeed } from "../../zookeeper/steps/verify/try-seed";
import { getRecordedEnsemble } from "../inputs/sides";
import type { MigrationContext } from "../state/context";
import { isCompletedSince, type History } from "../state/history";
import { findRecordedName, toCurrentHosts } from "../state/recorded-members";

type RuntimeAndHistory = Pick<MigrationContext, "runtime" | "history">;

/** Returns all outstanding work, as the steps of consecutive stages. A stage may be empty. */
export function listDeferredSteps({ runtime, history }: RuntimeAndHistory): (readonly Step[])[] {
  const { active, finalized, standby, isSettledOn } = history;
  const isMoveUnderWay = !isSettledOn(active);
  // Nothing is due during a move or a standby, which control the hosts' state, or after finalizing.
  if (finalized || standby || isMoveUnderWay) return [];
  const ensemble = getRecordedEnsemble(runtime, history.runs, active);
  const lost = listServerNames({ servers: runtime.ensemble("source").lost });
  // The last move's own steps come first, and then what later runs have left behind. Servers rejoin last, because they
  // need the rest of their ensemble to be running.
  const stages = [
    ...listDeferredMoveStages({ runtime, history }),
    listRestartsAfterUndo(ensemble, history),
    listStagingToRemove({ runtime, history }),
    ...listRejoinSteps(ensemble, history),
  ];
  // A host in `source.lost` will never come back.
  return stages.map((steps) => steps.filter(({ host }) => !lost.includes(host)));
}

/** Returns the steps that the last move has skipped, stage by stage, under the names that their hosts have now. */
function listDeferredMoveStages({ runtime, history }: RuntimeAndHistory): (readonly Step[])[] {
  const move = history.findLastMoveTo(history.active);
  if (!move) return [];
  return history.deferred.map(({ steps }) => toCurrentHosts(move.plan, steps, listMembers(runtime)));
}

function listMembers(runtime: RuntimeAndHistory["runtime"]): Member[] {
  return [...runtime.ensemble("source").servers, ...runtime.ensemble("target").servers];
}

/** Returns the steps that start the active side's servers which a run since the last finished move has left frozen or stopped. */
function listRestartsAfterUndo(ensemble: Ensemble, { runs, active, findLastMoveTo }: History): Step[] {
  const move = findLastMoveTo(active);
  const laterRuns = move ? runs.slice(runs.indexOf(move) + 1) : runs;
  // Several runs may have left the same server stopped, which is started only once.
  const restartsById = new Map<string, Step>();
  for (const run of laterRuns) {
    for (const name of listServersLeftStopped(run, ensemble)) {
      // `servesOthers` keeps an undo of this start from stopping the server again.
      const restart = startStep(ensemble, { name }, { servesOthers: true });
      if (!isCompletedSince(runs, run, restart.id)) restartsById.set(restart.id, restart);
    }
  }
  return [...restartsById.values()];
}

/** Returns the current names of the ensemble's servers that the run has stopped or frozen, and no undo has started again. */
function listServersLeftStopped(run: Run, ensemble: Ensemble): string[] {
  const lost = listServerNames({ servers: ensemble.lost });
  return toCurrentHosts(run.plan, listSteps(run.plan), ensemble.servers)
    .filter((step) => hasUndoMissedHost(run, step) || wasStoppedForOlderData(run, step))
    .filter((step) => step.params["side"] === ensemble.side && !lost.includes(step.host))
    .map(({ host }) => host);
}

/**
 * The step `stop` stops a server, and `arm` prepares its host to freeze it. An undo reverses both, but if it cannot reach the host,
 * it only notes the step's id in `deferredUndo`.
 */
function hasUndoMissedHost(run: Run, { id, kind }: Step): boolean {
  return (kind === stop.kind || kind === arm.kind) && run.deferredUndo.has(id);
}

/**
 * A maintenance run may have stopped a server in order to give it older data. The undo of a move does not start that server,
 * because it starts only what its own move has stopped.
 */
function wasStoppedForOlderData(run: Run, { kind }: Step): boolean {
  return kind === exchangeOlderData.kind && run.plan.operation.kind === "maintenance";
}

/**
 * Returns the step that deletes a trial copy of the data, which the step `trySeed` has left on one host of the target,
 * if an undo could not reach that host.
 */
function listStagingToRemove({ runtime, history: { runs } }: RuntimeAndHistory): Step[] {
  const move = runs.findLast(({ plan }) => trySeed.isIn(plan));
  if (!move) return [];
  const staging = toCurrentHosts(move.plan, listSteps(move.plan), listMembers(runtime)).find(
    ({ id, kind }) => kind === trySeed.kind && move.deferredUndo.has(id),
  );
  if (!staging) return [];
  const step = cleanStaging.step({ server: runtime.ensemble("target").server(staging.host) }, { params: {} });
  return isCompletedSince(runs, move, step.id) ? [] : [step];
}

/** Returns the steps with which the source servers that missed a rollback rejoin their ensemble, one at a time. */
export function listRejoinSteps(ensemble: Ensemble, { runs, active, findLastMoveTo }: History): Step[][] {
  const move = findLastMoveTo(active);
  if (!move || !start.isIn(move.plan)) return [];
  const startedHosts = listSteps(move.plan)
    .filter(({ kind }) => kind === start.kind)
    .map(({ host }) => host);
  const leftOut = ensemble.servers.filter((server) => {
    const nameInPlan = findRecordedName(move.plan, server);
    const wasMemberThen = nameInPlan !== undefined;
    const hasMissedMove = wasMemberThen && !startedHosts.includes(nameInPlan);
    return hasMissedMove && !isCompletedSince(runs, move, getRejoinStepId(server));
  });
  return leftOut.map((server) => [rejoinStep(server, leftOut)]);
}
