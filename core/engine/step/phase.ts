/** Each stage of a plan belongs to a phase, which the operator sees in the progress display and in the report's timeline. */

export type Phase = (typeof PHASE_NAMES)[number];

/** Each plan has only some of the phases, in an order of its own, and may return to a phase. */
export const PHASE_NAMES = [
  // Installs or changes a managed ensemble.
  "install",
  // Checks and preparations, while clients work as usual.
  "prepare",
  // Gives the destination its first copy of the data.
  "seed",
  // The relay of a live move catches up.
  "replicate",
  // Runs the last checks, and stops the writers.
  "fence",
  // Copies the remaining data while writes are paused.
  "copy",
  // Makes the destination the ensemble that serves.
  "cutover",
  // Starts the destination's servers.
  "start",
  // Points a consumer at the destination.
  "repoint",
  // Lets the consumer's writers resume.
  "release",
  // Work that writers need not wait for.
  "clean up",
] as const;

/** Returns the name that an operator reads. The journal and the JSON outputs keep the phase's own. */
export function formatPhaseName(phase: string): string {
  return { seed: "first copy", fence: "pre-cutover" }[phase] ?? phase;
}

/** Whether the phase comes after all the work has been verified, when writers are resuming or have resumed. */
export function isClosingPhase(phase: Phase): boolean {
  return phase === "release" || phase === "clean up";
}
