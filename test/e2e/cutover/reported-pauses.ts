/** Reads the lengths of the write pauses from a run's output. */

const PAUSE = /(?:was unavailable for|after a pause of) ([\d.]+) (m?s)\b/g;

/** Lists the pauses that ended with a confirmed write, in milliseconds: those of aborted attempts, and the commit's. */
export function listReportedPauses(output: string): number[] {
  return [...output.matchAll(PAUSE)].map(([, length, unit]) => Number(length) * (unit === "s" ? 1000 : 1));
}
