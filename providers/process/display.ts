/**
 * Everything that the provider process shows the operator: lines of progress, the status line, and errors.
 *
 * Pulumi prints each resource's lines as one block of diagnostics, in random order, so the most important lines could
 * scroll off the screen. A line of progress therefore passes through up to three stages before it reaches the engine's
 * log. The last two apply only on a terminal.
 *
 * 1. `HeldVerdicts` holds back a summary that says `DONE`, until no other resource can fail any more.
 * 2. `ReviewBlock` gathers what `check` and `diff` print into one block.
 * 3. `ClosingBlock` holds back the other lines, and writes them as one block at the end.
 */
import { MigrationError } from "../../core/engine/errors";
import { toPrintable } from "../../core/engine/printable";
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
import { HeldVerdicts } from "./held-verdicts";
import { createErrorDeduplicator, filterEchoedErrors } from "./report-once";
import { ReviewBlock } from "./review-block";
import { adviseWithoutSavedPlan } from "./saved-plan";
import { StatusLine } from "./status-line";
import { wrapLines } from "./wrap";

/** Pulumi indents its diagnostics by four columns, and one more stays free. */
const MARGIN_COLUMNS = 5;

export class Display {
  readonly log: EngineLog;
  /** The width of the terminal. Undefined if the engine does not print on a terminal. */
  private readonly columns: number | undefined;
  private readonly statusLine: StatusLine | undefined;
  private readonly deduplicateError = createErrorDeduplicator();
  private readonly suppressEcho = filterEchoedErrors(console);
  private readonly verdicts = new HeldVerdicts((line) => this.showLine(line));
  private readonly reviews = new ReviewBlock();
  private readonly closing = new ClosingBlock((line) => this.log.write(line));

  /** @param engineAddress undefined if Pulumi has not started this process. Lines then go to standard error. */
  constructor(private readonly engineAddress: string | undefined) {
    this.log = createEngineLog(engineAddress);
    this.columns = engineAddress === undefined ? undefined : getEngineTerminalColumns();
    this.statusLine = this.columns === undefined ? undefined : StatusLine.open(this.columns);
  }

  showProgress(line: ProgressLine): void {
    if (this.engineAddress === undefined) this.showLine(line);
    else this.verdicts.show(line);
  }

  /** Shows in the status line what a resource is doing now. */
  showActivity(urn: string | undefined, activity: string): void {
    this.statusLine?.update(urn, { activity });
  }

  /** Shows a message that belongs to no resource, at once. */
  showNotice(text: string): void {
    this.log.write({ text: this.wrapToTerminal(text) });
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
      check: (olds, news) =>
        this.runMethod(news, async () => {
          const result = await this.collectReview(news, () => lifecycle.check(olds, news));
          return this.formatFailures(result, news);
        }),
      diff: (id, olds, news) =>
        this.runMethod(news, () => this.collectReview(news, () => lifecycle.diff(id, olds, news))),
      create: (inputs) => this.runMethod(inputs, () => lifecycle.create(inputs)),
      update: (id, olds, news) => this.runMethod(news, () => lifecycle.update(id, olds, news)),
      read: (id, props) => this.runMethod(props, () => lifecycle.read(id, props)),
      delete: (id, props) => this.runMethod(props, () => lifecycle.delete(id, props)),
    };
  }

  /** The engine exits after the last response, so a method responds only once the engine has received all log lines. */
  private runMethod<Answer>(properties: Properties, method: () => Promise<Answer>): Promise<Answer> {
    const urn = getSelfUrn(properties);
    const call = () =>
      method()
        .catch((error: unknown) => this.rethrowFormatted(error, urn))
        .finally(() => this.log.flushed());
    if (!this.statusLine) return call();
    const activity = urn ? `checking the hosts of ${getResourceName(urn)}` : "checking the hosts";
    return this.statusLine.showDuring(urn, activity, call);
  }

  /** Without a terminal nothing scrolls away, so the lines stay with their resource. */
  private collectReview<Answer>(properties: Properties, method: () => Promise<Answer>): Promise<Answer> {
    if (this.columns === undefined) return method();
    return this.reviews.collectDuring(getSelfUrn(properties), method);
  }

  private showLine({ isPausedFromNowOn: isPaused, ...line }: ProgressLine): void {
    // A transient line shows only in the resource's row, and belongs to no block.
    const placed = line.isTransient
      ? line
      : this.reviews.place({ ...line, text: this.wrapToTerminal(line.text) });
    if (this.statusLine) this.closing.show(placed);
    else this.log.write(placed);
    if (isPaused !== undefined) this.statusLine?.update(line.urn, { isPaused });
  }

  private formatFailures({ inputs, failures }: CheckResult, news: Properties): CheckResult {
    const urn = getSelfUrn(news);
    if (failures.length > 0) this.releaseBeforeError(urn);
    const reasons = new Set(failures.map(({ reason }) => this.formatError(reason, urn)));
    return { inputs, failures: [...reasons].map((reason) => ({ property: "", reason })) };
  }

  private rethrowFormatted(error: unknown, urn: string | undefined): never {
    this.releaseBeforeError(urn);
    if (error instanceof MigrationError) {
      error.message = this.formatError(error.message, urn);
      error.stack = error.message;
    } else if (error instanceof Error) {
      // Only an error from `toPartialFailure` has reasons.
      if ("reasons" in error) error.reasons = [this.formatError(error.message, urn)];
      // The message of a `DOMException`, such as an `AbortError`, has no setter.
      Object.defineProperty(error, "message", { value: toPrintable(error.message) });
      error.stack &&= toPrintable(error.stack);
    }
    this.suppressEcho(error);
    throw error;
  }

  /** Writes the held lines into the block of the resource that has failed, so that its error comes last. */
  private releaseBeforeError(urn: string | undefined): void {
    this.verdicts.fail();
    this.closing.flush(urn);
  }

  /** In a terminal, the text starts on a new line, because Pulumi prints its own prefix before a problem or an error. */
  private formatError(text: string, urn: string | undefined): string {
    const deduplicated = this.deduplicateError(toPrintable(adviseWithoutSavedPlan(text)), urn);
    return this.columns === undefined ? deduplicated : `\n${this.wrapToTerminal(deduplicated)}`;
  }

  private wrapToTerminal(text: string): string {
    return this.columns === undefined ? text : wrapLines(text, this.columns - MARGIN_COLUMNS);
  }
}
