/**
 * Gives a standby a complete copy of the data, by running a live move up to the end of its replicate step. The run then stays
 * unfinished in the journal, and its relay keeps working in the background. The argument `active` names the side that gets the copy.
 *
 * If the journal already has such a run, and the run still matches the arguments, it is resumed on the copy that it has made.
 * Otherwise, or if that copy turns out to be out of date, the data is copied again in a new run.
 *
 * After an error, a standby either makes another attempt or ends. The calls `state.mark…` record what it needs for that choice:
 *
 * | mark              | from then on                                                                                   |
 * | ----------------- | ---------------------------------------------------------------------------------------------- |
 * | `markReplicating` | there is a copy worth keeping, so an error leads to another attempt                            |
 * | `markCopying`     | an error ends the standby, which would otherwise copy all the data over and over               |
 * | `markRunStarted`  | if the next attempt finds the run gone, another command has discarded it, and the standby ends |
 * | `markRunUndone`   | we have undone the run ourselves, so the next attempt copies the data again                    |
 */
import { defineProblem, Refusal } from "../../engine/errors";
import type { Move } from "../../engine/operation";
import { advise, SAME_COMMAND, UP } from "../../engine/remedy";
import type { MigrationArgs } from "../../migration/inputs/args";
import { toGoal } from "../../migration/prepare/goal";
import type { MigrationSession } from "../../migration/session/open";
import { requireAllowed } from "../../migration/state/allowed-operations";
import type { History } from "../../migration/state/history";
import type { OperationRun } from "../../migration/state/operation-run";
import { readSituation } from "../../migration/state/situation";
import { isManaged } from "../../zookeeper/config/target";
import { isChangeUnfinishedOrRemoved } from "../ensemble/ensemble-journal";
import { runDeferred } from "./actions/maintenance";
import { checkBeforeActions } from "./checks";
import { withUndoOnFailure } from "./failed-move";
import { continueOrCopyAgain } from "./outdated-copy";
import { prepareContinuation } from "./replicas";
import { planStandby } from "./standby-plan";
import type { StandbyState } from "./standby-state";
import { undoToleratingDestinationFailures } from "./undo";

/** Whether this attempt has made the copy, or has continued an earlier one. */
export type CopyOrigin = "new" | "resumed";

export async function resumeOrBeginRun(session: MigrationSession, state: StandbyState): Promise<CopyOrigin> {
  const context = await session.readContext();
  const { args, history } = context;
  await checkBeforeActions(context, [{ kind: "move", to: args.active }]);

  const canResume = history.standby !== undefined && toGoal(args).isStillWanted(history.standby);
  if (!canResume) return beginRun(session, state);
  // On an outdated copy, `resumeRun` fails and undoes the old run, so `beginRun` finds nothing left to undo.
  return continueOrCopyAgain<CopyOrigin>(session, {
    continueMove: () => resumeRun(session, state),
    ifCopyOutdated: () => beginRun(session, state),
  });
}

/** Continues the standby's run, which the caller must have seen in the journal. If a step fails, the run is undone. */
export async function resumeRun(session: MigrationSession, state: StandbyState): Promise<"resumed"> {
  const standby = (await session.readHistory()).standby as OperationRun<Move>;
  state.markReplicating();
  state.markRunStarted();
  await prepareContinuation(session, standby);
  try {
    await withUndoOnFailure(session, session.args.active, () => session.resume(standby));
    return "resumed";
  } catch (error) {
    if (await isRunUndone(session)) state.markRunUndone();
    throw error;
  }
}

/** False once the lock is lost, because the session then undoes nothing. */
async function isRunUndone(session: MigrationSession): Promise<boolean> {
  if (session.lost.aborted) return false;
  return (await session.readHistory()).standby === undefined;
}

/** Copies the data in a new run. If a step fails, the run is undone. */
async function beginRun(session: MigrationSession, state: StandbyState): Promise<"new"> {
  const { args } = session;
  state.markCopying();
  const history = await session.readHistory();
  await requireStandbyAllowed(args, history);
  await cleanUpEarlierRuns(session, history);

  const plan = await planStandby(session);
  session.lost.throwIfAborted();
  state.markRunStarted();
  await withUndoOnFailure(session, args.active, () => session.run(plan));
  return "new";
}

async function requireStandbyAllowed(args: MigrationArgs, history: History): Promise<void> {
  requireAllowed(readSituation(history, toGoal(args).consumers), { operation: "start a standby" });
  if (isManaged(args.target) && (await isChangeUnfinishedOrRemoved(args.target)))
    throw new Refusal([changeUnfinishedProblem()]);
}

/**
 * Undoes a standby that no longer matches the arguments, or a move that `pulumi up` has left unfinished. Then runs the steps that were
 * deferred because their hosts were down.
 */
async function cleanUpEarlierRuns(session: MigrationSession, history: History): Promise<void> {
  const earlierRun = history.standby ?? history.pendingMove;
  if (earlierRun) await undoToleratingDestinationFailures(session, earlierRun, { to: session.args.active });
  await runDeferred(session);
}

const changeUnfinishedProblem = defineProblem("standby-during-change", () => ({
  where: "standby",
  message:
    "an earlier pulumi up that changed the target ensemble has failed or was interrupted. A standby would keep it from being finished.",
  ...advise`Finish the change with ${UP}, and run ${SAME_COMMAND} again. A rollback needs neither the change nor a standby.`,
}));
