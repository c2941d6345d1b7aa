/**
 * Finds out what only a preview needs to know about a planned migration. This includes the checks that read the source's data,
 * which are too slow to repeat in `pulumi up`.
 */
import { Refusal } from "../../engine/errors";
import { describeData, type DataReview } from "../estimates/describe-data";
import { estimateDurations, type Durations } from "../estimates/estimate-duration";
import { runSlowChecks } from "../preflight/migration-checks";
import { collectWarningsAndNotes, type PlannedMigration } from "../preflight/warnings";

export interface Inspection {
  readonly data: DataReview;
  readonly durations: Durations;
  readonly warnings: readonly string[];
  /** Warnings about the content of znodes, which may vary between previews. */
  readonly dataWarnings: readonly string[];
  readonly notes: readonly string[];
}

/** @throws Refusal if one of the slow checks fails, for example because the target could not load the data */
export async function inspectMigration(migration: PlannedMigration): Promise<Inspection> {
  const problems = await runSlowChecks(migration);
  if (problems.length > 0) throw new Refusal(problems);
  const warningsAndNotes = await collectWarningsAndNotes(migration);
  // The measurements come last, so that no other work of the preview inflates them.
  return {
    data: await describeData(migration),
    durations: await estimateDurations(migration),
    ...warningsAndNotes,
  };
}
