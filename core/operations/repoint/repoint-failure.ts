/**
 * Decides what the failed repointing of a consumer (a declared service that uses ZooKeeper) means, and words the error. The move is
 * undone if that is safe (`return-to-origin.ts`). Otherwise the error says whether the consumer stays paused.
 *
 * In an `advise` template, constants such as `UP` stand for a command, and `OR` separates two alternatives without printing
 * anything (`engine/remedy.ts`). Every error here has a row in docs/internals/recovery-advice.md.
 */
import { requiresDecision, RunFailedError } from "../../engine/advice";
import { ask, assumeIfUnknown, isConfirmed } from "../../engine/ask";
import { MigrationError } from "../../engine/errors";
import { formatOperation, type ActiveSide } from "../../engine/operation";
import { activate, advise, OR, repair, SAME_COMMAND, setting, UP, type Advice } from "../../engine/remedy";
import { listConsumerEndpoints } from "../../migration/declared-consumers";
import { findForwardingOutage } from "../../migration/preflight/forwarding/drift";
import type { RepointRequest } from "../../migration/prepare/repoint";
import type { Session } from "../../migration/session/session";
import type { History } from "../../migration/state/history";
import { CONSUMER_STATES, isRepointed } from "../../migration/state/state-table";
import { probePort } from "../../zookeeper/protocol/try-port";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { judgeReturn } from "./judge-return";
import { returnToOrigin } from "./return-to-origin";

/**
 * Unless the failure needs no further explanation, the first row that applies decides:
 *
 * | case | outcome |
 * | --- | --- |
 * | going back is safe | the move is undone |
 * | the consumer's writes continue | {@link NotRestarted} |
 * | a forwarding host is down, or the consumer reaches no quorum | {@link ConsumerCutOff} |
 * | any other | {@link StaysFenced} |
 *
 * @param failed.history from before the repointing
 * @returns the error with which the repointing fails
 */
export async function concludeFailedRepointing(
  session: Session,
  request: RepointRequest,
  { history: historyBefore, error }: { readonly history: History; readonly error: unknown },
): Promise<unknown> {
  const { consumer, migration, to } = request;
  const { runtime } = session;
  // Another consumer has failed while this one was waiting for it, and its error is complete.
  if (error instanceof RunFailedError) return error;
  if (!(error instanceof MigrationError)) return error;
  // The consumer was already repointed before this run, so the failure has not left it paused.
  if (isRepointed(historyBefore.getConsumerState(consumer.name))) return error;

  // Only the current journal shows how far this run has got.
  const historyNow = await session.readHistory().catch(() => undefined);
  let originGone: string | undefined;
  if (historyNow && !session.lost.aborted) {
    const verdict = await judgeReturn({ runtime, args: migration, history: historyNow }, consumer, error);
    if (verdict.kind === "safe") return returnToOrigin(session, consumer, error);
    if (verdict.kind === "origin gone") originGone = verdict.reason;
  }

  const downForwarders = assumeIfUnknown(
    await ask(findForwardingOutage({ runtime, history: historyBefore })),
    [],
  );
  const forwardingAdvice = adviseRestoringForwarding(downForwarders);
  const failure = { consumer: consumer.name, to, cause: error, forwardingAdvice, originGone };
  const { writes } = CONSUMER_STATES[(historyNow ?? historyBefore).getConsumerState(consumer.name)];
  if (writes === "continue") return new NotRestarted(failure);
  if (downForwarders.length > 0 || (await isCutOffFromQuorum(runtime, request)))
    return new ConsumerCutOff(failure);
  return new StaysFenced(failure);
}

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

/** Repointing failed after the data was moved. */
export abstract class RepointFailed extends RunFailedError {
  /** Whether the consumer has lost its data on the side that it was leaving, so that a rollback would not help. */
  readonly isOriginGone: boolean = false;
}

interface FailureDetails {
  readonly consumer: string;
  readonly to: ActiveSide;
  readonly cause: Error;
  /** How to restore the forwarding before the repointing is tried again. Empty if no forwarding host is down. */
  readonly forwardingAdvice: Advice;
  /** Why the consumer has nothing to go back to, as a clause. @default it can be rolled back */
  readonly originGone?: string;
}

/** The consumer's writers stay paused. */
class StaysFenced extends RepointFailed {
  override readonly isOriginGone: boolean;

  constructor(failure: FailureDetails) {
    const { to, cause, forwardingAdvice, originGone } = failure;
    const next = originGone ? advise`Fix the cause, and run ${SAME_COMMAND} again.` : RECOVERY_ADVICE[to];
    super("consumer-stays-fenced", {
      facts: `${cause.message}
${describeLastingPause(failure)}`,
      advice: requiresDecision(cause) ? undefined : advise`${forwardingAdvice}${next}`,
      cause,
    });
    this.isOriginGone = originGone !== undefined;
  }
}

/** The consumer reaches no quorum. It may become healthy once the network or the servers are back, so the recovery keeps trying. */
export class ConsumerCutOff extends StaysFenced {}

/**
 * The error for a repointing that failed after the consumer had reconnected by itself, so its writers are not paused.
 */
class NotRestarted extends RepointFailed {
  constructor({ consumer, to, cause, forwardingAdvice }: FailureDetails) {
    super("consumer-not-restarted", {
      facts: `${cause.message}\nThe data is on the ${to}, and this run has not left ${consumer} paused. Check whether it works.`,
      advice: advise`${forwardingAdvice}Fix the cause and run ${SAME_COMMAND} again.`,
      cause,
    });
  }
}

/** The advice after a failed repointing, by destination. */
const RECOVERY_ADVICE: Readonly<Record<ActiveSide, Advice>> = {
  target: advise`Retry: fix the cause and run ${UP} again. ${OR}Roll back: ${activate("source")}.`,
  source: advise`Continue rolling back: fix the cause and run ${SAME_COMMAND} again.
    ${OR}To cancel it: set ${setting("active", "target")} and run ${UP}.`,
};

function describeLastingPause({ consumer, to, cause, originGone }: FailureDetails): string {
  if (originGone) return `${consumer} stays paused. There is nothing to go back to, because ${originGone}.`;
  const isNothingLost = to === "target" && !requiresDecision(cause);
  return isNothingLost ? `${consumer} stays paused; nothing is lost.` : `${consumer} stays paused.`;
}

function adviseRestoringForwarding(down: readonly string[]): Advice {
  if (down.length === 0) return advise``;
  return advise`The old addresses may lead to no server. Bring ${repair(down, down.join(", "))} back, or give the
    consumer the new addresses by hand and restart it. `;
}

async function isCutOffFromQuorum(runtime: RuntimeContext, request: RepointRequest): Promise<boolean> {
  const hasQuorum = isConfirmed(await ask(hasServingQuorum(runtime.ensemble(request.to))));
  if (!hasQuorum) return true;
  return isConfirmed(await ask(hasIsolatedHost(runtime, request)));
}

/** Whether one of the consumer's hosts gets no answer from any host of the ensemble, not even a rejection. */
async function hasIsolatedHost(
  runtime: RuntimeContext,
  { consumer, migration, to }: RepointRequest,
): Promise<boolean> {
  const { servers } = runtime.ensemble(to);
  const args = { ...migration, consumers: [consumer] };
  const probes = listConsumerEndpoints({ runtime, args }, to).map((endpoint) =>
    Promise.all(servers.map(({ address }) => probePort({ ...endpoint, address }))),
  );
  return (await Promise.all(probes)).some((results) => results.every(({ kind }) => kind === "unanswered"));
}
