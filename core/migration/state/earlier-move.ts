/**
 * Reads what an earlier move recorded about the ensemble that it abandoned, whose stopped servers can no longer be
 * queried.
 */
import type { Run } from "../../engine/journal";
import { seed } from "../../zookeeper/steps/seed/seed";

export interface EarlierMove {
  /** The server whose files were copied. */
  readonly donor: string;
  readonly acceptDataLoss: boolean;
}

/** Returns undefined if the run did not copy the whole ensemble. */
export function readEarlierMove(run: Pick<Run, "plan"> | undefined): EarlierMove | undefined {
  if (!run) return undefined;
  const staged = seed.findParams(run.plan);
  if (!staged) return undefined;
  return { donor: staged.donor, acceptDataLoss: staged.limits.acceptDataLoss };
}
