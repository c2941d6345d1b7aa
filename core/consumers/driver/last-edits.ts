/**
 * Finds the steps of a repointing that give each host's files their final content. The preview shows those steps, and the check
 * for drift asks them whether the files still have that content.
 */
import { listSteps, type Stage, type Step } from "../../engine/step";

/** A plan may edit a host's files more than once. Returns only the last edit step of each host. */
export function findLastEdits(stages: readonly Stage[]): Step[] {
  const lastEditByHost = new Map<string, Step>();
  for (const step of listSteps({ stages })) {
    if (step.role === "edit") lastEditByHost.set(step.host, step);
  }
  return [...lastEditByHost.values()];
}
