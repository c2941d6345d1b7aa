/** Helpers that the drivers share when they plan a move or a repointing of their consumer. Pure. */
import { listSteps, type Stage, type Step } from "../../engine/step";
import type { Hosts } from "../../host/contract";
import type { EnsemblePair } from "../../zookeeper/server/ensemble";
import type { ConsumerMove, ConsumerState } from "./context";
import type { ConsumerHistory } from "./history";

export function isRollback({ to }: Pick<EnsemblePair, "to">): boolean {
  return to.side === "source";
}

/** Returns the id of the move that has cut the consumer off from ZooKeeper, if no repointing has finished since. */
export function getFencingMoveId({ precedingMove }: ConsumerHistory): string | undefined {
  return precedingMove.kind === "fenced" ? precedingMove.id : undefined;
}

/**
 * Whether a server might connect to `to` as soon as that ensemble serves, before it has been repointed. A server keeps
 * the addresses that it started with, so this is possible if it has used `to` before, or if it has missed a repointing
 * because its host was down.
 */
export function canJoinDestinationEarly({ past, facts, to, deferral }: ConsumerMove<unknown>): boolean {
  if (!facts || !past) return false;
  const stillDown = deferral?.downHosts ?? [];
  const hasReturnedHost = past.deferredHosts.some((host) => !stillDown.includes(host));
  const mayHaveUsedDestination = past.placement.on === to.side || past.placement.perhapsOn === to.side;
  return hasReturnedHost || mayHaveUsedDestination;
}

/** Lets the stages succeed without hosts that go down. Each of their steps must concern only its own host. */
export function tolerateDownHosts(
  { deferral, meetsOlderData }: ConsumerState<unknown>,
  stages: readonly Stage[],
): Stage[] {
  if (!deferral || deferral.spareHostCount === 0 || meetsOlderData) return [...stages];
  return stages.map((stage) => ({ ...stage, maxDownHosts: deferral.spareHostCount }));
}

/** Implements a driver's `omitHosts` for a consumer whose argument `hosts` lists all its hosts. */
export function omitListedHosts<Args extends { readonly hosts: Hosts }>(
  consumer: Args,
  names: readonly string[],
): Args {
  const remaining = Object.entries(consumer.hosts).filter(([name]) => !names.includes(name));
  return { ...consumer, hosts: Object.fromEntries(remaining) };
}

/** Returns the last edit step of each host. */
export function findLastEdits(stages: readonly Stage[]): Step[] {
  const edits = listSteps({ stages }).filter(({ role }) => role === "edit");
  return [...new Map(edits.map((step) => [step.host, step])).values()];
}
