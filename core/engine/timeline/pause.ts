/** A write pause, and how its length follows from observations that give only an earliest and a latest end. */
import { createInterval, type Interval } from "../interval";
import type { Writable } from "./step-results";

/** A time in which somebody could not write. */
export interface Pause extends Interval {
  /** Who could not write: `ZooKeeper`, or the name of a consumer. */
  readonly name: string;
  /** Set if only this server of the consumer was paused, while it was repointed. */
  readonly host?: string;
  /** Set if the length is not known to within a second. */
  readonly bound?: "at least" | "at most";
  /** The pauses of earlier attempts that were aborted. */
  readonly abortedSeconds?: readonly number[];
}

export type UnnamedPause = Omit<Pause, "name">;

const PRECISION_SECONDS = 1;

/**
 * Measures a pause that began at `from`, and has ended after `blockedAt` and by `writableAt`.
 * @param options.notBefore a time at which the pause certainly had not ended
 */
export function measurePause(
  from: string,
  { blockedAt, writableAt }: Writable,
  { notBefore = from }: { readonly notBefore?: string } = {},
): UnnamedPause {
  const earliestEnd = blockedAt !== undefined && blockedAt > notBefore ? blockedAt : notBefore;
  if (writableAt === undefined) return { ...createInterval(from, earliestEnd), bound: "at least" };
  const pause = createInterval(from, writableAt);
  const isPrecise = createInterval(earliestEnd, writableAt).seconds <= PRECISION_SECONDS;
  return isPrecise ? pause : { ...pause, bound: "at most" };
}

/** Returns the pause that the terminal, the report and the outputs state: the longest, to a tenth of a second. */
export function findLongestPause(pauses: readonly Pause[]): Pause | undefined {
  const [longest] = pauses.toSorted((first, second) => second.seconds - first.seconds);
  if (!longest) return undefined;
  return { ...longest, seconds: Number(longest.seconds.toFixed(1)) };
}
