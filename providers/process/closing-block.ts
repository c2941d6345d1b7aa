/**
 * Holds back the log lines of all resources until the command ends or fails, and then writes them as one block of
 * diagnostics that ends with the verdict or the error. Pulumi prints a block for each resource, in random order, so
 * another block could push that ending off the screen. The delay costs nothing, because Pulumi's table shows no
 * diagnostics before the end anyway. Used by `line-pipeline.ts`.
 */
import type { ProgressLine } from "../../core/migration/session/progress";

export class ClosingBlock {
  private readonly heldLines: ProgressLine[] = [];

  constructor(private readonly write: (line: ProgressLine) => void) {}

  /** A transient line, or one that belongs to no resource, is written at once. */
  show(line: ProgressLine): void {
    if (line.isTransient || line.urn === undefined) this.write(line);
    else this.heldLines.push(line);
  }

  /** Writes the held lines into the block of the resource whose error follows or, without `urn`, into the stack's own. */
  flush(urn?: string): void {
    for (const line of this.heldLines.splice(0)) this.write({ ...line, urn });
  }
}
