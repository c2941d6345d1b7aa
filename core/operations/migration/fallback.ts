/**
 * Decides whether a move that has failed and was undone can be planned again in the same command, without the operator. That is
 * so if it continued on a copy of the data that has gone out of date, or if only the live replication of a rollback was refused.
 */
import type { RunFailedError } from "../../engine/advice";
import { formatDiagnosis, getErrorText } from "../../engine/errors";
import { StepFailed } from "../../engine/execute";
import type { MigrationSession } from "../../migration/session/open";
import { keepSessions } from "../../zookeeper/steps/cutover/keep-sessions";
import { replicate } from "../../zookeeper/steps/cutover/replicate";
import { restoreTimeouts } from "../../zookeeper/steps/cutover/timeout-steps";
import { closePort } from "../../zookeeper/steps/fence/close-port";
import { start } from "../../zookeeper/steps/service/start";
import { MoveUndone, RollbackRefused } from "./move-errors";
import { isRefusal } from "./move-recovery";
import { isCopyOutdated } from "./standby-copy";

/** Runs a move that continues on an earlier copy. If that copy is out of date, the move is undone, and planned afresh. */
export async function continueOrCopyAgain<Result>(
  session: MigrationSession,
  { continueMove, ifCopyOutdated }: Record<"continueMove" | "ifCopyOutdated", () => Promise<Result>>,
): Promise<Result> {
  try {
    return await continueMove();
  } catch (error) {
    if (!isUndoneAsOutdated(error)) throw error;
    logFindings(session, error);
    session.progress.log("the earlier copy is out of date: copying the data again");
    session.runtime.state.isCopyingAgain = true;
    return ifCopyOutdated();
  }
}

/** Logs why a move was undone. It omits the advice to run the command again, because this command goes on by itself. */
export function logFindings({ progress }: MigrationSession, { cause }: Error): void {
  const problems = cause instanceof StepFailed ? cause.problems : [];
  const findings = problems.map((problem) => `${problem.where}: ${formatDiagnosis(problem)}`);
  progress.log(findings.length > 0 ? findings.join("\n") : getErrorText(cause));
}

/**
 * Whether the rollback failed only because live replication was refused, before any client was affected. A lost host or
 * a full disk does not qualify.
 */
export function isReplicationRefusal(error: unknown): boolean {
  if (!(error instanceof RollbackRefused) || error.hadFenced) return false;
  const { cause } = error;
  return (
    cause instanceof StepFailed && isRefusal(cause) && REPLICATION_STEP_KINDS.includes(cause.failed.kind)
  );
}

/** Whether the move was undone only because its copy no longer fits. */
export function isUndoneAsOutdated(error: unknown): error is RunFailedError {
  return (
    (error instanceof MoveUndone || error instanceof RollbackRefused) &&
    error.cause instanceof StepFailed &&
    isCopyOutdated(error.cause)
  );
}

/**
 * The kinds of steps that set up live replication. `start` is included because it is refused if the server would delete
 * container and TTL znodes while replicating.
 */
const REPLICATION_STEP_KINDS = [closePort, keepSessions, replicate, restoreTimeouts, start].map(
  ({ kind }) => kind,
);
