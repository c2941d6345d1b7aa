/**
 * Holds back the summaries that say `DONE` until Pulumi has ended its work, because a resource that runs later may still fail:
 * the migration after a change of the ensemble, or the ensemble's removal after the rollback of `destroy`.
 *
 * Such a summary, a verdict, is a line with `textAfterFailure`: the same summary without the claim of success. Used
 * by `line-pipeline.ts`.
 */
import type { ProgressLine } from "../../core/migration/session/progress";

export class HeldVerdicts {
  private readonly heldVerdicts: ProgressLine[] = [];
  private hasFailed = false;

  constructor(private readonly write: (line: ProgressLine) => void) {}

  /** Holds a verdict back, and writes any other line at once. */
  show(line: ProgressLine): void {
    if (line.textAfterFailure === undefined) this.write(line);
    else if (this.hasFailed) this.write({ ...line, text: line.textAfterFailure });
    else this.heldVerdicts.push(line);
  }

  /** Called when a resource fails. Shows the summaries without `DONE`, because what they report has still happened. */
  fail(): void {
    this.hasFailed = true;
    for (const line of this.heldVerdicts.splice(0)) this.show(line);
  }

  /** Called when Pulumi has ended its work. */
  release(): void {
    for (const line of this.heldVerdicts.splice(0)) this.write(line);
  }
}
