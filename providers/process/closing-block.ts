/**
 * Puts the lines of all resources into one block of diagnostics, which ends with the verdict or the error. Pulumi prints the blocks
 * in random order, so another could push that off the screen. Its table shows none of them before the end anyway.
 */
import type { ProgressLine } from "../../core/migration/session/progress";

export class ClosingBlock {
  private readonly held: ProgressLine[] = [];

  constructor(private readonly write: (line: ProgressLine) => void) {}

  show(line: ProgressLine): void {
    if (line.passing || line.urn === undefined) this.write(line);
    else this.held.push(line);
  }

  /** @param urn the resource whose error follows. @default the stack */
  flush(urn?: string): void {
    for (const line of this.held.splice(0)) this.write({ ...line, urn });
  }
}
