/**
 * Carries each line of progress to the engine's log. Pulumi prints each resource's lines as one block of diagnostics, in
 * random order, so the most important lines could scroll off the screen. A line therefore passes through up to three
 * stages:
 *
 * | stage             | what it does                                                            | applies to           |
 * | ----------------- | ----------------------------------------------------------------------- | -------------------- |
 * | 1. `HeldVerdicts` | holds back a summary that says `DONE`, until no other resource can fail | any output of Pulumi |
 * | 2. `ReviewBlock`  | gathers what `check` and `diff` print into one block                    | a terminal           |
 * | 3. `ClosingBlock` | holds back the other lines, and writes them as one block at the end     | Pulumi's table       |
 *
 * Stages 1 and 3 may pass a line on much later, so each is constructed with the function that comes next.
 */
import type { ProgressLine } from "../../core/migration/session/progress";
import { ClosingBlock } from "./closing-block";
import type { EngineLog } from "./engine-log";
import { HeldVerdicts } from "./held-verdicts";
import { isTerminal, wrapToTerminal, type OutputMode } from "./output-mode";
import { ReviewBlock } from "./review-block";

export class LinePipeline {
  private readonly verdicts = new HeldVerdicts((line) => this.passToLaterStages(line));
  private readonly reviews = new ReviewBlock();
  private readonly closing = new ClosingBlock((line) => this.log.write(line));

  constructor(
    private readonly log: EngineLog,
    private readonly output: OutputMode,
  ) {}

  /** Stage 1. */
  show(line: ProgressLine): void {
    if (this.output.kind === "no engine") this.passToLaterStages(line);
    else this.verdicts.show(line);
  }

  /** Stages 2 and 3. A line may also report that writes are paused or resumed, which the status line shows. */
  private passToLaterStages({ isPausedFromNowOn, ...line }: ProgressLine): void {
    const finishedLine = this.wrapAndAddToReview(line);
    if (this.output.kind !== "table") return this.log.write(finishedLine);
    this.closing.show(finishedLine);
    if (isPausedFromNowOn !== undefined)
      this.output.statusLine.update(line.urn, { isPaused: isPausedFromNowOn });
  }

  /** `reviews` changes a line only while {@link collectReview} runs for the line's resource. */
  private wrapAndAddToReview(line: ProgressLine): ProgressLine {
    // A transient line shows only in the resource's row, and belongs to no block.
    if (line.isTransient) return line;
    return this.reviews.place({ ...line, text: wrapToTerminal(line.text, this.output) });
  }

  /**
   * Turns stage 2 on while `method` runs. Without a terminal nothing scrolls away, so the lines stay with their
   * resource.
   */
  collectReview<Answer>(urn: string | undefined, method: () => Promise<Answer>): Promise<Answer> {
    if (!isTerminal(this.output)) return method();
    return this.reviews.collectDuring(urn, method);
  }

  /** Writes the held lines into the block of a resource that has failed, so that its error comes last. */
  releaseBeforeError(urn: string | undefined): void {
    this.verdicts.fail();
    this.closing.flush(urn);
  }

  /** Writes the lines that were held back for the end. If work was interrupted, no summary says `DONE`. */
  releaseAtExit({ isInterrupted }: { readonly isInterrupted: boolean }): void {
    if (isInterrupted) this.verdicts.fail();
    this.verdicts.release();
    this.closing.flush();
  }
}
