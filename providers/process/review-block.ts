/**
 * Puts what the resources print in `check` and `diff` into one block of diagnostics, the stack's own. Pulumi prints the blocks
 * of its resources in random order, so the target's review could push that of its migration off the screen.
 */
import type { ProgressLine } from "../../core/migration/session/progress";
import { getResourceName } from "../lifecycle/lifecycle";

export class ReviewBlock {
  private readonly reviewing = new Set<string | undefined>();
  private lastUrn: string | undefined;

  async collectDuring<Answer>(urn: string | undefined, method: () => Promise<Answer>): Promise<Answer> {
    this.reviewing.add(urn);
    try {
      return await method();
    } finally {
      this.reviewing.delete(urn);
    }
  }

  /** Moves a line of a review to the stack, below the name of its resource. Returns any other line as it is. */
  place(line: ProgressLine): ProgressLine {
    const { urn, text } = line;
    if (urn === undefined || !this.reviewing.has(urn)) return line;
    const heading = urn === this.lastUrn ? "" : `-- ${getResourceName(urn)} --\n`;
    this.lastUrn = urn;
    return { text: heading + text };
  }
}
