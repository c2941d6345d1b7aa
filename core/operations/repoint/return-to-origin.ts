/**
 * Undoes a move after the repointing of a consumer has failed without changing the consumer's data. The consumer then serves again
 * from its _origin_, the side that it was leaving. `repoint-failure.ts` calls this once `judge-return.ts` has found it safe.
 */
import type { Consumer } from "../../consumers/drivers";
import { RunFailedError } from "../../engine/advice";
import { ask } from "../../engine/ask";
import type { MigrationError } from "../../engine/errors";
import { StepFailed, StepHadNoEffect } from "../../engine/execute";
import { getOppositeSide } from "../../engine/operation";
import { advise, SAME_COMMAND } from "../../engine/remedy";
import { dropCachedDiscovery } from "../../migration/discovery/cache";
import { recordFailedWrites } from "../../migration/session/failed-writes";
import type { Session } from "../../migration/session/session";
import { isRebuildingOnTarget } from "../../migration/state/begun-writes";
import { findStepWithoutEffect } from "./irreversible-steps";
import { listRepointingsSinceMove } from "./judge-return";

/**
 * @param failure the error of the consumer's last repointing
 * @returns the error with which the operation ends, whether or not the return has succeeded
 */
export async function returnToOrigin(
  session: Session,
  { name }: Consumer,
  failure: MigrationError,
): Promise<RunFailedError> {
  const history = await session.readHistory();
  const { active } = history;
  const origin = getOppositeSide(active);
  session.progress.log(`${name} has changed nothing on the ${active}: the move is undone`);
  const outcome = await ask(undoLastMove(session, failure));
  dropCachedDiscovery(session.runtime.migration);
  const finding = formatWithoutAdvice(failure);

  if (outcome.state === "unknown")
    return new RunFailedError("consumer-not-returned", {
      facts: `${finding}\nStarting ${name} on the ${origin} again failed too: ${outcome.error.message}`,
      cause: outcome.error,
    });

  session.progress.writes?.({ state: "resumed", subject: `${name}, on the ${origin}`, at: new Date() });
  // If the move has copied nothing, the consumer itself may have begun to write its znodes on the target, and the undo leaves them
  // there. The journal records the zxid at which those writes end, so that they can be deleted when the target is handed back.
  if (isRebuildingOnTarget(history)) await recordFailedWrites(session);
  return new RunFailedError("consumer-returned", {
    facts: `${finding}\nThe move was undone: ${name} serves from the ${origin} again, and nothing is lost.`,
    advice: advise`Fix the cause, and run ${SAME_COMMAND} again.`,
    // Without the failure as its cause, because the decisions that the failure asks for are no longer due.
    cause: new Error(finding),
  });
}

/** Undoes the repointings since the move, latest first, and then the move. */
async function undoLastMove(session: Session, failure: MigrationError): Promise<void> {
  await withdrawFailedStep(session, failure);
  // The history is read after the withdrawal, which has added to the journal.
  const history = await session.readHistory();
  for (const repointing of listRepointingsSinceMove(history).toReversed()) await session.undoRun(repointing);
  const move = history.findLastMoveTo(history.active);
  if (move) await session.undoRun(move);
}

/**
 * A step that is a point of no return blocks the undo as soon as it has begun. If the failed step has had no effect, it is therefore
 * journaled as undone first.
 */
async function withdrawFailedStep(session: Session, failure: MigrationError): Promise<void> {
  const step = findStepWithoutEffect(failure);
  const failedRepointing = listRepointingsSinceMove(await session.readHistory()).at(-1);
  if (failedRepointing && step) await session.withdrawStep(failedRepointing, step);
}

/**
 * Leaves out the advice of a step that has had no effect. That advice assumes that the consumer stays paused, which no
 * longer holds.
 */
function formatWithoutAdvice(failure: MigrationError): string {
  if (!(failure instanceof StepFailed && failure.cause instanceof StepHadNoEffect)) return failure.message;
  return `${failure.failed.host}: ${failure.cause.finding} [${failure.code}]`;
}
