/** Counts the znodes that a walk of a tree has handled, and reports its progress to the operator. */
import { reportProgress } from "../../engine/activity";

/** How far a walk has come. The total is unknown, because counting it would double the reading. */
export interface TreeProgress {
  readonly znodes: number;
  /** The total size of the visited znodes' data. */
  readonly bytes: number;
  /** The average since the start of the walk. */
  readonly znodesPerSecond: number;
}

/** Returns a meter for work that has no log of its own, so that only the heartbeat shows its progress. */
export function createHeartbeatMeter(): ProgressMeter {
  return new ProgressMeter((progress) => reportProgress(formatTreeProgress(progress)));
}

export type OnProgress = (progress: TreeProgress) => void;

const REPORT_INTERVAL_MS = 1_000;

export class ProgressMeter {
  znodes = 0;
  bytes = 0;
  private readonly began = performance.now();
  private lastReportMs = performance.now();

  constructor(private readonly onProgress: OnProgress | undefined) {}

  /** Reports the progress, at most once a second. */
  tick(): void {
    if (this.onProgress && performance.now() - this.lastReportMs >= REPORT_INTERVAL_MS) this.report();
  }

  get seconds(): number {
    return (performance.now() - this.began) / 1000;
  }

  report(): void {
    this.lastReportMs = performance.now();
    const { seconds, znodes, bytes } = this;
    this.onProgress?.({ znodes, bytes, znodesPerSecond: Math.round(znodes / seconds) });
  }
}

/** Formats progress, such as `41 200 znodes, 12 900/s`. */
export function formatTreeProgress({ znodes, znodesPerSecond }: TreeProgress): string {
  return `${groupThousands(znodes)} znodes, ${groupThousands(znodesPerSecond)}/s`;
}

/** Turns 41200 into `41 200`. */
function groupThousands(count: number): string {
  return String(count).replace(/\B(?=(\d{3})+$)/g, " ");
}
