/**
 * Decides what follows when the repointing of a consumer has failed. The first row that applies decides:
 *
 * | case                                                                 | outcome                                      |
 * | -------------------------------------------------------------------- | -------------------------------------------- |
 * | the error needs no further explanation                               | it is passed on                              |
 * | the consumer can safely return to the side that it was leaving       | the move is undone (`return-to-origin.ts`)   |
 * | the consumer can write, because it has reconnected by itself         | {@link FailedWhileWriting}                   |
 * | an old host that forwards is down, or the consumer reaches no quorum | {@link ConsumerCutOff}                       |
 * | any other                                                            | {@link StaysPaused}                          |
 */
import type { ReturnVerdict } from "../../consumers/driver";
import { RunFailedError } from "../../engine/advice";
import { ask, assumeIfUnknown, isConfirmed } from "../../engine/ask";
import { MigrationError } from "../../engine/errors";
import { listConsumerEndpoints } from "../../migration/declared-consumers";
import { findForwardingOutage } from "../../migration/preflight/forwarding/outage";
import type { RepointRequest } from "../../migration/prepare/repoint";
import type { Session } from "../../migration/session/session";
import type { History } from "../../migration/state/history";
import { CONSUMER_STATES, isRepointed } from "../../migration/state/state-table";
import { probePort } from "../../zookeeper/protocol/try-port";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { judgeReturn } from "./judge-return";
import { ConsumerCutOff, FailedWhileWriting, StaysPaused, type FailureDetails } from "./repoint-errors";
import { returnToOrigin } from "./return-to-origin";

/**
 * @param failed.history from before the repointing
 * @returns the error with which the repointing fails
 */
export async function concludeFailedRepointing(
  session: Session,
  request: RepointRequest,
  { history: historyBefore, error }: { readonly history: History; readonly error: unknown },
): Promise<unknown> {
  const { consumer, to } = request;
  const { runtime } = session;
  const isBug = !(error instanceof MigrationError);
  if (isBug || needsNoExplanation(error, consumer.name, historyBefore)) return error;

  // Only the current journal shows how far the repointing has got, but the failure may have made it unreadable.
  const historyNow = await session.readHistory().catch(() => undefined);
  const verdict = await judgeReturnIfPossible(session, request, { historyNow, error });
  if (verdict.kind === "safe") return returnToOrigin(session, consumer, error);

  const details: FailureDetails = {
    consumer: consumer.name,
    to,
    cause: error,
    downForwarders: await listDownForwarders(runtime, historyBefore),
    originGoneReason: verdict.kind === "origin gone" ? verdict.reason : undefined,
  };
  if (canWrite(consumer.name, historyNow ?? historyBefore)) return new FailedWhileWriting(details);
  const isCutOff = details.downForwarders.length > 0 || (await isCutOffFromQuorum(runtime, request));
  return isCutOff ? new ConsumerCutOff(details) : new StaysPaused(details);
}

function needsNoExplanation(error: MigrationError, consumer: string, historyBefore: History): boolean {
  // A repointing may stop midway to repoint other paused consumers (`repoint-order.ts`). If one of those fails, this file has already
  // made its error, which then passes through the outer repointing.
  if (error instanceof RunFailedError) return true;
  // The consumer was already repointed before this run, so the failure has not left it paused.
  return isRepointed(historyBefore.getConsumerState(consumer));
}

/** A return needs both the current journal and the lock. */
async function judgeReturnIfPossible(
  { runtime, lost }: Session,
  { consumer, migration }: RepointRequest,
  { historyNow, error }: { readonly historyNow: History | undefined; readonly error: MigrationError },
): Promise<ReturnVerdict> {
  if (!historyNow || lost.aborted) return { kind: "unsafe" };
  return judgeReturn({ runtime, args: migration, history: historyNow }, consumer, error);
}

/** The move has set up the forwarding, so the history from before the repointing is enough to find its hosts. */
async function listDownForwarders(runtime: RuntimeContext, history: History): Promise<readonly string[]> {
  return assumeIfUnknown(await ask(findForwardingOutage({ runtime, history })), []);
}

function canWrite(consumer: string, history: History): boolean {
  return CONSUMER_STATES[history.getConsumerState(consumer)].writes === "continue";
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
