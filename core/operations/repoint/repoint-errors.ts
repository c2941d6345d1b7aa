/**
 * The errors of a consumer's repointing, and their wording. `repoint-failure.ts` chooses among them. Every error here has a row in
 * docs/internals/recovery-advice.md.
 *
 * In an `advise` template, constants such as `UP` stand for a command, and `OR` separates two alternatives without printing anything.
 */
import { requiresDecision, RunFailedError } from "../../engine/advice";
import { MigrationError } from "../../engine/errors";
import { formatOperation, type ActiveSide } from "../../engine/operation";
import { activate, advise, OR, repair, SAME_COMMAND, setting, UP, type Advice } from "../../engine/remedy";
import type { History } from "../../migration/state/history";

/** The error for a repointing that was requested before the data had moved. */
export function createDataNotMovedError(to: string, { active, pendingMove }: History): MigrationError {
  const unfinished = pendingMove
    ? `, with a ${formatOperation(pendingMove.plan.operation)} left half done`
    : "";
  return new MigrationError(
    "migration-not-there",
    `a consumer cannot be repointed to the ${to} yet, because the migration's active side is ${active}${unfinished}.`,
    { advice: advise`Run ${UP} to finish the move first. No consumer was touched.` },
  );
}

export interface FailureDetails {
  readonly consumer: string;
  readonly to: ActiveSide;
  readonly cause: Error;
  /** The old hosts that should forward their client port to the destination, and are down. */
  readonly downForwarders: readonly string[];
  /** Set if the consumer's data on the side that it was leaving is lost. A clause that follows "because". */
  readonly originGoneReason: string | undefined;
}

/** A repointing has failed after the data was moved. */
export abstract class RepointFailed extends RunFailedError {
  /** Whether the consumer has lost its data on the side that it was leaving, so that a rollback would not help. */
  readonly isOriginGone: boolean = false;
}

/** The repointing has failed after the consumer's writers had resumed, or without ever pausing them. They are left running. */
export class FailedWhileWriting extends RepointFailed {
  constructor({ consumer, to, cause, downForwarders }: FailureDetails) {
    super("consumer-not-restarted", {
      facts: `${cause.message}\nThe data is on the ${to}, and this run has not left ${consumer} paused. Check whether it works.`,
      advice: advise`${adviseRestoringForwarding(downForwarders)}${to === "target" ? RETRY_OR_GO_BACK.target : RETRY}`,
      cause,
    });
  }
}

/** The consumer's writers stay paused. */
export class StaysPaused extends RepointFailed {
  override readonly isOriginGone: boolean;

  constructor(failure: FailureDetails) {
    super("consumer-stays-fenced", {
      facts: `${failure.cause.message}\n${describePause(failure)}`,
      advice: adviseEndingPause(failure),
      cause: failure.cause,
    });
    this.isOriginGone = failure.originGoneReason !== undefined;
  }
}

/** The consumer reaches no quorum. It may become healthy once the network or the servers are back, so the recovery keeps trying. */
export class ConsumerCutOff extends StaysPaused {}

function describePause({ consumer, to, cause, originGoneReason }: FailureDetails): string {
  if (originGoneReason)
    return `${consumer} stays paused. There is nothing to go back to, because ${originGoneReason}.`;
  // A rollback may have given up writes, and a cause that asks the operator for a decision may be about a loss.
  const isNothingLost = to === "target" && !requiresDecision(cause);
  return isNothingLost ? `${consumer} stays paused; nothing is lost.` : `${consumer} stays paused.`;
}

function adviseEndingPause({
  to,
  cause,
  downForwarders,
  originGoneReason,
}: FailureDetails): Advice | undefined {
  // A cause that asks for a decision lists the operator's options itself, and a plain retry is not among them.
  if (requiresDecision(cause)) return undefined;
  const restoreForwarding = adviseRestoringForwarding(downForwarders);
  const nextCommand = originGoneReason ? RETRY : RETRY_OR_GO_BACK[to];
  return advise`${restoreForwarding}${nextCommand}`;
}

const RETRY = advise`Fix the cause, and run ${SAME_COMMAND} again.`;

/** By the side to which the consumer was being repointed. */
const RETRY_OR_GO_BACK: Readonly<Record<ActiveSide, Advice>> = {
  target: advise`Retry: fix the cause and run ${UP} again. ${OR}Roll back: ${activate("source")}.`,
  source: advise`Continue rolling back: fix the cause and run ${SAME_COMMAND} again.
    ${OR}To cancel it: set ${setting("active", "target")} and run ${UP}.`,
};

/** @returns empty advice if no forwarding host is down */
function adviseRestoringForwarding(down: readonly string[]): Advice {
  if (down.length === 0) return advise``;
  return advise`The old addresses may lead to no server. Bring ${repair(down, down.join(", "))} back, or give the
    consumer the new addresses by hand and restart it. `;
}
