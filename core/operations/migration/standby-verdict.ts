/**
 * Before each attempt of a standby (`standby.ts`), decides from the journal whether there is still something to replicate. While the
 * standby waits between two attempts, other commands can cut over, roll back, finalize the migration or discard the copy. Pure.
 */
import { MigrationError } from "../../engine/errors";
import { isStandbyOperation, type ActiveSide } from "../../engine/operation";
import { advise, SAME_COMMAND } from "../../engine/remedy";
import { findStandbyRun, type History } from "../../migration/state/history";
import { readSituation } from "../../migration/state/situation";
import type { StandbyState } from "./standby-state";

export const FINALIZED_MESSAGE = "the migration is finalized: there is nothing to prepare";

export type StandbyVerdict = { readonly kind: "replicate" } | ReasonNotToReplicate;

export type ReasonNotToReplicate =
  /** Nothing is left to prepare. The standby logs `lastLine`, and succeeds. */
  | { readonly kind: "end"; readonly lastLine: string }
  /** Another command has left its move unfinished. The standby logs the error, and looks again later. */
  | { readonly kind: "wait"; readonly error: MigrationError }
  /** The copy is lost. The standby ends with the error. */
  | { readonly kind: "fail"; readonly error: MigrationError };

/** @param to the side that replicates */
export function judgeStandby(
  history: History,
  to: ActiveSide,
  { expectsRunInJournal }: StandbyState,
): StandbyVerdict {
  if (readSituation(history).state === "finalized") return endWith(FINALIZED_MESSAGE);

  if (history.active === to) {
    if (expectsRunInJournal) return endWith(`the cutover is done: the data is on the ${to}`);
    return endWith(`the data is on the ${to}: there is nothing to prepare`);
  }

  const wasEndedByOtherCommand = expectsRunInJournal && !findStandbyRun(history);
  if (wasEndedByOtherCommand) return judgeEndByOtherCommand(history);
  return { kind: "replicate" };
}

/** The standby's run is gone, although the data has not changed sides. The last move shows what has become of the run. */
function judgeEndByOtherCommand(history: History): ReasonNotToReplicate {
  if (!history.isSettledOn(history.active)) return { kind: "wait", error: createCutoverInterruptedError() };

  const lastMove = history.runs.findLast(({ plan }) => plan.operation.kind === "move");
  if (lastMove?.outcome === "done")
    return endWith(`the cutover was done and rolled back: the data is on the ${history.active}`);
  if (lastMove && isStandbyOperation(lastMove.plan.operation))
    return endWith("another command has discarded the copy. There was no cutover");
  return { kind: "fail", error: createCopyLostError() };
}

function endWith(lastLine: string): ReasonNotToReplicate {
  return { kind: "end", lastLine };
}

function createCutoverInterruptedError(): MigrationError {
  return new MigrationError(
    "standby-cutover-interrupted",
    "the command that took over has ended without finishing its move. To see whether writes are paused, run pulumi-zookeeper status.",
  );
}

function createCopyLostError(): MigrationError {
  return new MigrationError("standby-copy-lost", "a cutover has failed, and the copy was discarded.", {
    advice: advise`To copy the data again, run ${SAME_COMMAND} again.`,
  });
}
