/**
 * Limits what is done with a journal of the previous release. Its runs can be read, but its moves cannot be resumed, undone
 * or reversed, because their steps have other params. An ensemble's journal has no moves, and a finalized migration never
 * acts on its moves again.
 */
import { Refusal } from "../engine/errors";
import { reconstructRuns, type Entry, type Run } from "../engine/journal";
import { PREVIOUS_JOURNAL_FORMAT } from "../engine/stored-plan";
import { unsupportedJournalProblem } from "../engine/unsupported-format";

/** @throws Refusal if the previous release has begun a move, and the migration is not finalized */
export function requireSupportedMoves(entries: readonly Entry[], journalDirectory: string): void {
  const move = entries
    .filter((entry) => entry.event === "begin")
    .find(({ format, plan }) => format === PREVIOUS_JOURNAL_FORMAT && plan.operation.kind === "move");
  if (move && !reconstructRuns(entries).some(hasMarkedFinalized))
    throw new Refusal([unsupportedJournalProblem(move, journalDirectory)]);
}

/** The last stage of finalizing marks the target's hosts. One marker finalizes the migration, even if the run never ends. */
function hasMarkedFinalized({ plan, results }: Run): boolean {
  const lastSteps = plan.stages.at(-1)?.steps ?? [];
  return plan.operation.kind === "finalize" && lastSteps.some(({ id }) => results.has(id));
}
