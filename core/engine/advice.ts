/**
 * Keeps the advice of nested errors from contradicting each other. Usually a step says what is wrong, and the ending
 * around it says which command to run. docs/advice.md lists the advice, with the tests that follow it.
 */
import { MigrationError, type ErrorCode } from "./errors";
import type { ActiveSide } from "./operation";

/** The last error of a run that has failed: the cause, how things stand now, and what to do next. */
export class Ending extends MigrationError {
  /** The message without the advice, for an ending that is wrapped in another one. */
  readonly facts: string;

  constructor(code: ErrorCode, { facts, advice, cause }: { facts: string; advice: string; cause: Error }) {
    super(code, `${facts} ${advice}`.trimEnd(), { cause });
    this.facts = facts;
  }
}

/** Running the same command again is not enough, or gives something up. The message names the ways out itself. */
export class NeedsDecision extends MigrationError {}

/** Whether this error or one of its causes is a {@link NeedsDecision}. Then no general advice may be added. */
export function needsDecision(error: unknown): boolean {
  return error instanceof NeedsDecision || (error instanceof Error && needsDecision(error.cause));
}

export function otherSide(side: ActiveSide): ActiveSide {
  return side === "target" ? "source" : "target";
}

/** The command that makes that side active, whatever the last command was. */
export function commandFor(side: ActiveSide): string {
  return `pulumi config set active ${side} && pulumi up`;
}

/** How to undo a move to `to`, although clients may have written there. */
export function adviseDataLoss(to: ActiveSide): string {
  return (
    `set acceptDataLoss: true and active: ${otherSide(to)}, and run pulumi up. What clients have written on the ${to} ` +
    "then stays only in the files on its hosts. Remove acceptDataLoss afterwards."
  );
}
