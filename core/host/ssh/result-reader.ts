/**
 * Splits the output of a waiting shell into results, each of which reads `STDOUT mark EXIT_CODE mark STDERR mark`
 * (`marked-command.ts`). A _part_ is the text between two marks. It may be a whole file, so its chunks are joined only once,
 * when its mark arrives.
 */
import { PARTS_PER_RESULT } from "./marked-command";

export interface ReadResult {
  readonly code: number;
  readonly stdout: Buffer;
  readonly stderr: string;
}

export class ResultReader {
  /** The parts that a mark has ended, and that {@link takeResult} has not returned yet. */
  private readonly completeParts: Buffer[] = [];
  /** The beginning of the current part, which is known to contain no mark. */
  private searchedChunks: Buffer[] = [];
  private searchedBytes = 0;
  /** The bytes after those. They are searched again with the next chunk, because a mark may span two chunks. */
  private tail: Buffer = Buffer.alloc(0);

  constructor(private readonly mark: string) {}

  push(chunk: Buffer): void {
    this.tail = Buffer.concat([this.tail, chunk]);
    while (this.tail.includes(this.mark)) this.endPartAtNextMark();
    this.shortenTail();
  }

  /** Removes and returns the oldest result, or returns undefined if that is not complete yet. */
  takeResult(): ReadResult | undefined {
    if (this.completeParts.length < PARTS_PER_RESULT) return undefined;
    const [stdout, code, stderr] = this.completeParts.splice(0, PARTS_PER_RESULT) as [Buffer, Buffer, Buffer];
    return { code: Number(String(code)), stdout, stderr: String(stderr) };
  }

  /** Whether the current part is certainly longer than this. Its last bytes do not count, because they may begin a mark. */
  isCurrentPartLongerThan(maxBytes: number): boolean {
    return this.searchedBytes + this.tail.length > maxBytes + this.mark.length;
  }

  private endPartAtNextMark(): void {
    const markStart = this.tail.indexOf(this.mark);
    this.completeParts.push(Buffer.concat([...this.searchedChunks, this.tail.subarray(0, markStart)]));
    this.searchedChunks = [];
    this.searchedBytes = 0;
    this.tail = this.tail.subarray(markStart + this.mark.length);
  }

  /** Keeps only as many bytes in the tail as a mark has. */
  private shortenTail(): void {
    const excessBytes = Math.max(0, this.tail.length - this.mark.length);
    this.searchedChunks.push(this.tail.subarray(0, excessBytes));
    this.searchedBytes += excessBytes;
    this.tail = this.tail.subarray(excessBytes);
  }
}
