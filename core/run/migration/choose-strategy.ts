/**
 * Strategy `auto`, the default: the new ensemble follows the old one live if both can, so that writes pause for seconds
 * only. Otherwise the data is moved by snapshot, and the preview says why.
 */
import type { Run } from "../../engine/journal";
import { StepFailed } from "../../engine/execute";
import type { Plan } from "../../engine/step";
import { closePort } from "../../zookeeper/live/close-port";
import { followOrigin } from "../../zookeeper/live/follow-step";
import { keepSessions } from "../../zookeeper/live/kept-sessions";
import { handOver } from "../../zookeeper/snapshot/hand-over";
import type { Context } from "./context";
import type { MigrationDesired } from "./desired";
import { followsLive } from "./desired";
import { TakenBack, WayBackRefused } from "./guard";
import { complainFollowing } from "./strategies/live";
import type { ForwardFacts } from "./strategy";

export interface Chosen {
  /** The arguments, with the strategy that was chosen. */
  readonly desired: MigrationDesired;
  /** Why the new ensemble cannot follow. */
  readonly instead?: string;
}

export async function chooseForward(
  { world, desired }: Pick<Context, "world" | "desired">,
  facts: ForwardFacts,
): Promise<Chosen> {
  if (desired.strategy !== "auto") return { desired };
  if (!followsLive(desired)) return { desired: bySnapshot(desired) };
  const [reason] = await complainFollowing({ world, desired }, facts);
  if (!reason) return { desired: { ...desired, strategy: "live" } };
  return { desired: bySnapshot(desired), instead: `${reason.where}: ${reason.found}` };
}

/** The way back goes like the way there, and a report names what was done. */
export function likeBefore(desired: MigrationDesired, move: Run | undefined): MigrationDesired {
  if (desired.strategy !== "auto" || !move) return desired;
  return isFollowing(move.plan) ? { ...desired, strategy: "live" } : bySnapshot(desired);
}

/**
 * Whether a move should be tried again by snapshot: only following live has failed, and nobody has noticed.
 * @param plan of the move that has failed
 */
export function maySnapshotInstead({ strategy }: MigrationDesired, plan: Plan, error: unknown): boolean {
  const isUnnoticed = (error instanceof TakenBack || error instanceof WayBackRefused) && !error.hadFenced;
  if (strategy !== "auto" || !isFollowing(plan) || !isUnnoticed) return false;
  return error.cause instanceof StepFailed && ONLY_TO_FOLLOW.includes(error.cause.step.kind);
}

/** Handing over refuses container and TTL znodes if the new ensemble is to follow. */
const ONLY_TO_FOLLOW = [closePort, keepSessions, followOrigin, handOver].map(({ kind }) => kind);

export function isFollowing(plan: Plan): boolean {
  return followOrigin.argsIn(plan) !== undefined;
}

export function bySnapshot(desired: MigrationDesired): MigrationDesired {
  return { ...desired, strategy: "snapshot" };
}
