/** Logs how far the relay of a live move has got, at most once a second. */
import type { RelayProgress } from "../../relay/relay";

const LOG_INTERVAL_MS = 1_000;

/** The relay's lag (`behind`) and the number of transactions that it has replayed (`replayed`), at one moment. */
export type ProgressSample = Pick<RelayProgress, "behind" | "replayed"> & {
  /** The time of the sample, in milliseconds. */
  readonly at: number;
};

/** Logs the lag while the relay catches up. */
export class LagLogger {
  constructor(
    private readonly log: (line: string) => void,
    private previousSample: ProgressSample,
  ) {}

  logIfDue(sample: ProgressSample, smallestLag: number): void {
    if (sample.at < this.previousSample.at + LOG_INTERVAL_MS) return;
    this.log(formatProgress(this.previousSample, sample, smallestLag));
    this.previousSample = sample;
  }
}

/** Logs the progress while the logs of both ensembles are compared. */
export class ComparisonLogger {
  private loggedAt = performance.now();

  constructor(private readonly log: (line: string) => void) {}

  logIfDue(transactions: number): void {
    if (performance.now() < this.loggedAt + LOG_INTERVAL_MS) return;
    this.loggedAt = performance.now();
    this.log(`comparing the logs of both ensembles: ${transactions} transactions are equal`);
  }
}

/**
 * Returns a line such as `18592 transactions behind, 8000 a second, about 3 s left`. The estimate uses the rate at
 * which the lag shrinks, which is lower than the relay's throughput because clients keep writing.
 * @param smallestLag the smallest lag so far. Above it no time is estimated, because a lag that shrinks for a while and
 *   grows again during each comparison of the logs may never reach zero
 */
export function formatProgress(before: ProgressSample, now: ProgressSample, smallestLag = Infinity): string {
  const seconds = (now.at - before.at) / 1000;
  const catchUpRate = (before.behind - now.behind) / seconds;
  const replayRate = Math.round((now.replayed - before.replayed) / seconds);
  const timeLeft =
    catchUpRate > 0 && now.behind <= smallestLag
      ? `, about ${Math.ceil(now.behind / catchUpRate)} s left`
      : "";
  return `${now.behind} transactions behind, ${replayRate} a second${timeLeft}`;
}
