/**
 * Prepares the errors of the resources' methods for Pulumi, which prints them. Control characters are escaped, and an error
 * that several resources share is printed only once. Used by `display.ts`.
 */
import { MigrationError } from "../../core/engine/errors";
import { toPrintable } from "../../core/engine/printable";
import type { CheckResult } from "../lifecycle/lifecycle";
import { createErrorDeduplicator, filterEchoedErrors } from "./report-once";
import { adviseWithoutSavedPlan } from "./saved-plan";

export class ErrorFormatter {
  private readonly deduplicate = createErrorDeduplicator();
  private readonly suppressEcho = filterEchoedErrors(console);

  /** @param layOut fits the finished text of an error to the place where it is printed */
  constructor(private readonly layOut: (text: string) => string) {}

  /** Formats the reasons why a `check` has refused the inputs of the resource `urn`. */
  formatFailures({ inputs, failures }: CheckResult, urn: string | undefined): CheckResult {
    const reasons = new Set(failures.map(({ reason }) => this.formatText(reason, urn)));
    // `property` stays empty, because each reason already says where its problem is.
    return { inputs, failures: [...reasons].map((reason) => ({ property: "", reason })) };
  }

  /** Formats an error that a method of the resource `urn` has thrown. The error object is changed, and keeps its other fields. */
  formatInPlace(error: unknown, urn: string | undefined): void {
    if (error instanceof MigrationError) this.formatExpectedError(error, urn);
    else if (error instanceof Error) this.formatOtherError(error, urn);
    this.suppressEcho(error);
  }

  private formatExpectedError(error: MigrationError, urn: string | undefined): void {
    error.message = this.formatText(error.message, urn);
    // Pulumi prints an error's stack, but the operator needs only the message.
    error.stack = error.message;
  }

  /**
   * Handles a bug, which keeps its stack trace, and a *partial failure*, after which Pulumi stores the resource as
   * incomplete.
   */
  private formatOtherError(error: Error, urn: string | undefined): void {
    // Pulumi reports a partial failure by its `reasons`, which `toPartialFailure` has set.
    if ("reasons" in error) error.reasons = [this.formatText(error.message, urn)];
    // The message of a `DOMException`, such as an `AbortError`, has no setter.
    Object.defineProperty(error, "message", { value: toPrintable(error.message) });
    error.stack &&= toPrintable(error.stack);
  }

  private formatText(text: string, urn: string | undefined): string {
    const printable = toPrintable(adviseWithoutSavedPlan(text));
    return this.layOut(this.deduplicate(printable, urn));
  }
}
