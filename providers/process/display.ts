/**
 * Everything that the provider process shows the operator: lines of progress, the status line, and errors.
 *
 * Pulumi prints each resource's lines as one block of diagnostics, in random order, so the most important lines could
 * scroll off the screen. A line of progress therefore passes through up to three stages before it reaches the engine's log:
 *
 * 1. `HeldVerdicts` holds back a summary that says `DONE`, until no other resource can fail any more.
 * 2. `ReviewBlock` gathers what `check` and `diff` print into one block.
 * 3. `ClosingBlock` holds back the other lines, and writes them as one block at the end.
 *
 * Which stages apply depends on the output:
 *
 * | output               | when                                                      | stages  | also                       |
 * | -------------------- | --------------------------------------------------------- | ------- | -------------------------- |
 * | `no engine`          | Pulumi has not started this process                       | none    | lines go to standard error |
 * | `pipe`               | Pulumi prints into a file or a pipe                       | 1       |                            |
 * | `scrolling terminal` | Pulumi prints line after line, as with `--diff`           | 1, 2    | lines are wrapped          |
 * | `table`              | Pulumi draws its table of resources, which is its default | 1, 2, 3 | wrapped, and a status line |
 */
import type { ProgressLine } from "../../core/migration/session/progress";
import {
  getResourceName,
  getSelfUrn,
  type CheckResult,
  type Lifecycle,
  type Properties,
} from "../lifecycle/lifecycle";
import { ClosingBlock } from "./closing-block";
import { createEngineLog, type EngineLog } from "./engine-log";
import { getEngineTerminalColumns } from "./engine-terminal";
import { ErrorFormatter } from "./error-formatter";
import { HeldVerdicts } from "./held-verdicts";
import { ReviewBlock } from "./review-block";
import { StatusLine } from "./status-line";
import { wrapLines } from "./wrap";

type Output = { readonly kind: "no engine" | "pipe" } | Terminal;
type Terminal =
  | { readonly kind: "scrolling terminal"; readonly columns: number }
  | { readonly kind: "table"; readonly columns: number; readonly statusLine: StatusLine };

/** Pulumi indents its diagnostics by four columns, and one more stays free. */
const MARGIN_COLUMNS = 5;

export class Display {
  readonly log: EngineLog;
  private readonly output: Output;
  private readonly errors = new ErrorFormatter((text) => layOutError(text, this.output));
  private readonly verdicts = new HeldVerdicts((line) => this.showReleasedLine(line));
  private readonly reviews = new ReviewBlock();
  private readonly closing = new ClosingBlock((line) => this.log.write(line));

  /** @param engineAddress undefined if Pulumi has not started this process */
  constructor(engineAddress: string | undefined) {
    this.log = createEngineLog(engineAddress);
    this.output = engineAddress === undefined ? { kind: "no engine" } : openEngineOutput();
  }

  /** Stage 1. `verdicts` passes each line on to {@link showReleasedLine}, either at once or at the end. */
  showProgress(line: ProgressLine): void {
    if (this.output.kind === "no engine") this.showReleasedLine(line);
    else this.verdicts.show(line);
  }

  /** Stages 2 and 3. A line may also report that writes are paused or resumed, which the status line shows. */
  private showReleasedLine({ isPausedFromNowOn, ...line }: ProgressLine): void {
    const finishedLine = this.wrapAndAddToReview(line);
    if (this.output.kind !== "table") return this.log.write(finishedLine);
    this.closing.show(finishedLine);
    if (isPausedFromNowOn !== undefined)
      this.output.statusLine.update(line.urn, { isPaused: isPausedFromNowOn });
  }

  /** `reviews` changes only a line whose resource is within {@link collectReview}. */
  private wrapAndAddToReview(line: ProgressLine): ProgressLine {
    // A transient line shows only in the resource's row, and belongs to no block.
    if (line.isTransient) return line;
    return this.reviews.place({ ...line, text: wrapToTerminal(line.text, this.output) });
  }

  /** Shows in the status line what a resource is doing now. */
  showActivity(urn: string | undefined, activity: string): void {
    if (this.output.kind === "table") this.output.statusLine.update(urn, { activity });
  }

  /** Shows a message that belongs to no resource, at once. */
  showNotice(text: string): void {
    this.log.write({ text: wrapToTerminal(text, this.output) });
  }

  /** Writes the lines that were held back for the end. If work was interrupted, no summary says `DONE`. */
  releaseHeldLines({ isInterrupted }: { readonly isInterrupted: boolean }): void {
    if (isInterrupted) this.verdicts.fail();
    this.verdicts.release();
    this.closing.flush();
  }

  /** Wraps a resource's methods, so that each shows the status line while it runs, and formats its errors. */
  attachTo(lifecycle: Lifecycle): Lifecycle {
    return {
      check: (olds, news) => this.runMethod(news, () => this.check(lifecycle, olds, news)),
      diff: (id, olds, news) =>
        this.runMethod(news, () => this.collectReview(news, () => lifecycle.diff(id, olds, news))),
      create: (inputs) => this.runMethod(inputs, () => lifecycle.create(inputs)),
      update: (id, olds, news) => this.runMethod(news, () => lifecycle.update(id, olds, news)),
      read: (id, props) => this.runMethod(props, () => lifecycle.read(id, props)),
      delete: (id, props) => this.runMethod(props, () => lifecycle.delete(id, props)),
    };
  }

  private runMethod<Answer>(properties: Properties, method: () => Promise<Answer>): Promise<Answer> {
    const urn = getSelfUrn(properties);
    if (this.output.kind !== "table") return this.runAndFlush(urn, method);
    const activity = urn ? `checking the hosts of ${getResourceName(urn)}` : "checking the hosts";
    return this.output.statusLine.showDuring(urn, activity, () => this.runAndFlush(urn, method));
  }

  private async runAndFlush<Answer>(urn: string | undefined, method: () => Promise<Answer>): Promise<Answer> {
    try {
      return await method();
    } catch (error) {
      this.releaseBeforeError(urn);
      this.errors.formatInPlace(error, urn);
      throw error;
    } finally {
      // The engine exits after the last response, so a method responds only once the engine has received all log lines.
      await this.log.flushed();
    }
  }

  /** Unlike the other methods, `check` returns its failures instead of throwing them. */
  private async check(lifecycle: Lifecycle, olds: Properties, news: Properties): Promise<CheckResult> {
    const result = await this.collectReview(news, () => lifecycle.check(olds, news));
    const urn = getSelfUrn(news);
    if (result.failures.length > 0) this.releaseBeforeError(urn);
    return this.errors.formatFailures(result, urn);
  }

  /** Turns stage 2 on while `method` runs. Without a terminal nothing scrolls away, so the lines stay with their resource. */
  private collectReview<Answer>(properties: Properties, method: () => Promise<Answer>): Promise<Answer> {
    if (!isTerminal(this.output)) return method();
    return this.reviews.collectDuring(getSelfUrn(properties), method);
  }

  /** Writes the held lines into the block of the resource that has failed, so that its error comes last. */
  private releaseBeforeError(urn: string | undefined): void {
    this.verdicts.fail();
    this.closing.flush(urn);
  }
}

function openEngineOutput(): Output {
  const columns = getEngineTerminalColumns();
  if (columns === undefined) return { kind: "pipe" };
  const statusLine = StatusLine.open(columns);
  return statusLine ? { kind: "table", columns, statusLine } : { kind: "scrolling terminal", columns };
}

function isTerminal(output: Output): output is Terminal {
  return output.kind === "scrolling terminal" || output.kind === "table";
}

/** In a terminal, the text starts on a new line, because Pulumi prints its own prefix before a problem or an error. */
function layOutError(text: string, output: Output): string {
  return isTerminal(output) ? `\n${wrapToTerminal(text, output)}` : text;
}

function wrapToTerminal(text: string, output: Output): string {
  return isTerminal(output) ? wrapLines(text, output.columns - MARGIN_COLUMNS) : text;
}
