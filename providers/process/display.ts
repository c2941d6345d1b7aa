/**
 * The provider process's one connection to the operator's screen. It has three parts:
 *
 * - `LinePipeline` orders the lines of progress, and holds some back so that they do not scroll off the screen.
 * - `StatusLine` shows what is happening now, if Pulumi draws its table of resources. Otherwise `Heartbeat` does.
 * - `ErrorFormatter` words the errors and the failed checks.
 *
 * {@link Display.attachTo} wraps each method that Pulumi calls, so that the three parts know when it begins, ends or fails.
 */
import type { ProgressLine } from "../../core/migration/session/progress";
import {
  getResourceName,
  getSelfUrn,
  type CheckResult,
  type Lifecycle,
  type Properties,
} from "../lifecycle/lifecycle";
import { createEngineLog, type EngineLog } from "./engine-log";
import { ErrorFormatter } from "./error-formatter";
import { Heartbeat } from "./heartbeat";
import { LinePipeline } from "./line-pipeline";
import { layOutError, openOutput, wrapToTerminal, type OutputMode } from "./output-mode";

export class Display {
  readonly log: EngineLog;
  private readonly output: OutputMode;
  private readonly lines: LinePipeline;
  private readonly heartbeat = new Heartbeat((line) => this.log.write(line));
  private readonly status: Pick<Heartbeat, "showDuring" | "update">;
  private readonly errors = new ErrorFormatter((text) => layOutError(text, this.output));

  /** @param engineAddress undefined if Pulumi has not started this process */
  constructor(engineAddress: string | undefined) {
    this.log = createEngineLog(engineAddress);
    this.output = openOutput(engineAddress);
    this.status = this.output.kind === "table" ? this.output.statusLine : this.heartbeat;
    const write = (line: ProgressLine) => {
      this.heartbeat.noteOutput();
      this.log.write(line);
    };
    this.lines = new LinePipeline({ ...this.log, write }, this.output);
  }

  showProgress(line: ProgressLine): void {
    this.lines.show(line);
  }

  /** Shows in the status line what a resource is doing now. */
  showActivity(urn: string | undefined, activity: string): void {
    this.status.update(urn, { activity });
  }

  /** Shows a message that belongs to no resource, at once. */
  showNotice(text: string): void {
    this.log.write({ text: wrapToTerminal(text, this.output) });
  }

  /** Writes the lines that were held back for the end. If work was interrupted, no summary says `DONE`. */
  releaseHeldLines({ isInterrupted }: { readonly isInterrupted: boolean }): void {
    this.lines.releaseAtExit({ isInterrupted });
  }

  /** Wraps a resource's methods, so that each shows the status line while it runs, and formats its errors. */
  attachTo(lifecycle: Lifecycle): Lifecycle {
    return {
      check: (olds, news) => this.runWithStatusLine(news, () => this.check(lifecycle, olds, news)),
      diff: (id, olds, news) => this.runAsReview(news, () => lifecycle.diff(id, olds, news)),
      create: (inputs) => this.runWithStatusLine(inputs, () => lifecycle.create(inputs)),
      update: (id, olds, news) => this.runWithStatusLine(news, () => lifecycle.update(id, olds, news)),
      read: (id, props) => this.runWithStatusLine(props, () => lifecycle.read(id, props)),
      delete: (id, props) => this.runWithStatusLine(props, () => lifecycle.delete(id, props)),
    };
  }

  private runWithStatusLine<Answer>(properties: Properties, method: () => Promise<Answer>): Promise<Answer> {
    const urn = getSelfUrn(properties);
    if (this.output.kind === "no engine") return this.runAndReportErrors(urn, method);
    const activity = urn ? `checking the hosts of ${getResourceName(urn)}` : "checking the hosts";
    return this.status.showDuring(urn, activity, () => this.runAndReportErrors(urn, method));
  }

  private async runAndReportErrors<Answer>(
    urn: string | undefined,
    method: () => Promise<Answer>,
  ): Promise<Answer> {
    try {
      return await method();
    } catch (error) {
      this.lines.releaseBeforeError(urn);
      this.errors.formatInPlace(error, urn);
      throw error;
    } finally {
      // The engine exits after the last response, so a method responds only once the engine has received all log lines.
      await this.log.flushed();
    }
  }

  /** Unlike the other methods, `check` returns its failures instead of throwing them. */
  private async check(lifecycle: Lifecycle, olds: Properties, news: Properties): Promise<CheckResult> {
    const urn = getSelfUrn(news);
    const result = await this.lines.collectReview(urn, () => lifecycle.check(olds, news));
    if (result.failures.length > 0) this.lines.releaseBeforeError(urn);
    return this.errors.formatFailures(result, urn);
  }

  /** Like {@link runWithStatusLine}, but also gathers what the method prints into one block. */
  private runAsReview<Answer>(properties: Properties, method: () => Promise<Answer>): Promise<Answer> {
    const review = () => this.lines.collectReview(getSelfUrn(properties), method);
    return this.runWithStatusLine(properties, review);
  }
}
