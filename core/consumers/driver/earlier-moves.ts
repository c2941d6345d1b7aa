/**
 * Answers the questions that drivers have about a consumer's earlier moves, from its history in the journal (`past`). A move
 * copies the data, and a separate repointing then switches the consumer. The `precedingMove` is a finished move whose repointing
 * is still to come. Pure.
 */
import type { ActiveSide } from "../../engine/operation";
import type { ConsumerHistory } from "./history";
import type { ConsumerMove, ConsumerState } from "./move";

/**
 * Whether one of the consumer's servers might connect to `to` as soon as that ensemble serves, before the server is repointed.
 * A server keeps the addresses that it has started with, so it may still have those of `to` from an earlier move.
 */
export function canJoinDestinationEarly(move: ConsumerMove<unknown>): boolean {
  const { past, facts, to } = move;
  // An offline plan knows nothing about the servers, and shows the usual case.
  const isOfflinePlan = !facts || !past;
  if (isOfflinePlan) return false;
  return mayHaveLastUsed(past, to.side) || hasDeferredHostReturned(move);
}

/** Whether the last finished repointing has led to this side, or an unfinished repointing may have switched some servers to it. */
function mayHaveLastUsed({ placement }: ConsumerHistory, side: ActiveSide): boolean {
  return placement.on === side || placement.perhapsOn === side;
}

/** A host that was down during the last repointing has missed it. If that host is up again, it may have either side's addresses. */
export function hasDeferredHostReturned({ past, deferral }: ConsumerState<unknown>): boolean {
  return past?.deferredHosts.some((host) => !deferral?.downHosts.includes(host)) ?? false;
}

/**
 * Whether the data has already moved to the destination, without the consumer's writers being paused. A move pauses the writers
 * of every consumer that it knows, so this happens if the user has declared the consumer only after the move.
 */
export function hasMovedWithoutPausingWriters({ past, route }: ConsumerMove<unknown>): boolean {
  if (!past || past.precedingMove.kind === "none") return false;
  const precedingDestination = past.precedingMove.plan.route?.to;
  return precedingDestination === route.to && past.hasRunningWriters;
}

/** Returns the id of the move that has cut the consumer off from ZooKeeper, if no repointing has finished since. */
export function getFencingMoveId({ precedingMove }: ConsumerHistory): string | undefined {
  return precedingMove.kind === "fenced" ? precedingMove.id : undefined;
}
