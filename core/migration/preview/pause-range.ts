/**
 * Finds the steps that the plan page marks as the write pause. The page lists the steps in chapters: those of the move, and
 * then those of each consumer's repointing. The pause begins with the first step that blocks writes, and lasts until the last
 * consumer that waits can write again. Pure.
 */
import { numberRows, type PlanRow } from "../../engine/plan-text";
import type { PlanReview } from "../../report/page/plan-page";

/** A titled group of steps. Together, the chapters list every step in order. */
export interface Chapter {
  readonly title: string;
  readonly rows: readonly PlanRow[];
  /** Set for the repointing of a consumer that keeps writing meanwhile. @default false */
  readonly isAfterPause?: boolean;
}

/** Returns the numbers of the steps that begin and end the write pause, or undefined if no step blocks writes. */
export function findPauseStepRange(chapters: readonly Chapter[]): PlanReview["pause"] {
  const rows = chapters.flatMap((chapter) => chapter.rows);
  const firstIndex = rows.findIndex(({ blocksWrites }) => blocksWrites);
  if (firstIndex === -1) return undefined;

  const chaptersInPause = chapters.filter(({ isAfterPause }) => !isAfterPause);
  const lastRows = chaptersInPause.flatMap((chapter) => findLastRowOfPause(chapter) ?? []);
  const lastIndex = Math.max(...lastRows.map((row) => rows.indexOf(row)));

  const stepNumbers = numberRows(rows);
  return { from: stepNumbers[firstIndex] ?? 0, to: stepNumbers[lastIndex] ?? 0 };
}

/** A chapter's pause ends with the step that releases the writers, or else with its last step before the clean-up. */
function findLastRowOfPause({ rows }: Chapter): PlanRow | undefined {
  return (
    rows.findLast(({ phase }) => phase === "release") ?? rows.findLast(({ phase }) => phase !== "clean up")
  );
}
