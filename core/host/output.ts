/**
 * Finds where a command's output begins and ends.
 *
 * The start-up files of the login shell and sudo may print something before the command. And a server that the command
 * has started may keep the streams open forever. So our shell prints a mark before and after the command, on both
 * streams. Only what is between the marks is the command's output. Each command has its own random marks.
 *
 * @see scripts/marks.sh, which prints them
 */
import { randomBytes } from "node:crypto";

export function createOutputMark(): string {
  return randomBytes(8).toString("hex");
}

/** How much of the text before the begin mark is kept, because it may explain why the command did not run. */
const MAX_NOISE_BYTES = 64 * 1024;

/** Filters stdout or stderr, and passes on only the bytes between the marks. */
export class MarkedStream {
  /** Whether the begin mark has arrived, which shows that the command was started. */
  begun = false;
  /** Whether the end mark has arrived, which shows that the command has ended. */
  ended = false;
  /** Called when the end mark arrives. */
  atEnd?: () => void;
  private readonly begin: Buffer;
  private readonly end: Buffer;
  private held: Buffer = Buffer.alloc(0);

  constructor(
    mark: string,
    private readonly onOutput: (chunk: Buffer) => void,
  ) {
    this.begin = Buffer.from(`\x01${mark}\x01`);
    this.end = Buffer.from(`\x02${mark}\x02`);
  }

  push(chunk: Buffer): void {
    if (this.ended) return;
    let rest = this.held.length > 0 ? Buffer.concat([this.held, chunk]) : chunk;
    if (!this.begun) {
      const index = rest.indexOf(this.begin);
      this.begun = index >= 0;
      if (!this.begun) {
        this.held = rest.subarray(-MAX_NOISE_BYTES);
        return;
      }
      rest = rest.subarray(index + this.begin.length);
    }
    const index = rest.indexOf(this.end);
    this.ended = index >= 0;
    const length = this.ended ? index : rest.length - this.measurePartialEndMark(rest);
    this.held = this.ended ? Buffer.alloc(0) : rest.subarray(length);
    if (length > 0) this.onOutput(rest.subarray(0, length));
    if (this.ended) this.atEnd?.();
  }

  /** Flushes the buffered bytes when the stream ends, which may happen without an end mark. */
  finish(): void {
    if (!this.begun || this.ended) return;
    if (this.held.length > 0) this.onOutput(this.held);
    this.held = Buffer.alloc(0);
  }

  /** What was printed before the begin mark, if the command has not begun. */
  getTextBeforeBeginMark(): string {
    return this.begun ? "" : this.held.toString("utf8");
  }

  /** How many bytes at the end of `chunk` may be the first part of the end mark. */
  private measurePartialEndMark(chunk: Buffer): number {
    const [first = 0] = this.end;
    let index = chunk.indexOf(first, Math.max(0, chunk.length - this.end.length + 1));
    while (index >= 0 && !this.end.subarray(0, chunk.length - index).equals(chunk.subarray(index))) {
      index = chunk.indexOf(first, index + 1);
    }
    return index < 0 ? 0 : chunk.length - index;
  }
}
