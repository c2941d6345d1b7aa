/**
 * A move does not always copy the data itself. It may continue on the copy that a standby has made, or that the same move made before
 * it was interrupted. That copy can have gone out of date, for example because the donor has purged the logs since then. A step then
 * fails, and the move is undone. The operator has nothing to fix, so the same command plans the move again, with a new copy.
 */
import type { RunFailedError } from "../../engine/advice";
import { formatDiagnosis, getErrorText } from "../../engine/errors";
import { StepFailed } from "../../engine/execute";
import type { MigrationSession } from "../../migration/session/open";
import { MoveUndone, RollbackUndone } from "./move-errors";
import { isCopyOutdated } from "./standby-copy";

interface Attempts<Result> {
  /** Runs the move on the existing copy, and undoes the move if it fails. */
  readonly continueMove: () => Promise<Result>;
  /** Plans and runs a new move. */
  readonly ifCopyOutdated: () => Promise<Result>;
}

export async function continueOrCopyAgain<Result>(
  session: MigrationSession,
  { continueMove, ifCopyOutdated }: Attempts<Result>,
): Promise<Result> {
  try {
    return await continueMove();
  } catch (error) {
    if (!isUndoneAsOutdated(error)) throw error;
    logFindings(session, error);
    session.progress.log("the earlier copy is out of date: copying the data again");
    // This tells the planner not to repeat a rehearsal that the first attempt has made (`canSkipRehearsal`).
    session.runtime.state.isCopyingAgain = true;
    return ifCopyOutdated();
  }
}

/** Whether a migration or a rollback was undone only because its copy was out of date. */
export function isUndoneAsOutdated(error: unknown): error is RunFailedError {
  const wasUndone = error instanceof MoveUndone || error instanceof RollbackUndone;
  return wasUndone && error.cause instanceof StepFailed && isCopyOutdated(error.cause);
}

/** Logs why a move was undone. The error's advice to run the command again is left out, because this command goes on by itself. */
export function logFindings({ progress }: MigrationSession, { cause }: Error): void {
  const problems = cause instanceof StepFailed ? cause.problems : [];
  const findings = problems.map((problem) => `${problem.where}: ${formatDiagnosis(problem)}`);
  progress.log(findings.length > 0 ? findings.join("\n") : getErrorText(cause));
}
