/** How far a walk has come. The total is unknown, because counting it would double the reading. */
export interface TreeProgress {
  readonly znodes: number;
  /** The total size of the visited znodes' data. */
  readonly bytes: number;
  /** The average since the start of the walk. */
  readonly znodesPerSecond: number;
}

export type OnProgress = (progress: TreeProgress) => void;

const EVERY_MS = 1_000;

export class Meter {
  znodes = 0;
  bytes = 0;
  private readonly began = performance.now();
  private told = performance.now();

  constructor(private readonly onProgress: OnProgress | undefined) {}

  /** Reports the progress, at most once a second. */
  tick(): void {
    if (this.onProgress && performance.now() - this.told >= EVERY_MS) this.tell();
  }

  /** Reports the final progress. */
  finish(): void {
    this.tell();
  }

  get seconds(): number {
    return (performance.now() - this.began) / 1000;
  }

  private tell(): void {
    this.told = performance.now();
    const { seconds, znodes, bytes } = this;
    this.onProgress?.({ znodes, bytes, znodesPerSecond: Math.round(znodes / seconds) });
  }
}

/** Formats progress, such as `41 200 znodes, 12 900/s`. */
export function formatProgress({ znodes, znodesPerSecond }: TreeProgress): string {
  return `${spaced(znodes)} znodes, ${spaced(znodesPerSecond)}/s`;
}

function spaced(count: number): string {
  return String(count).replace(/\B(?=(\d{3})+$)/g, " ");
}
