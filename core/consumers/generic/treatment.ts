/**
 * Decides what happens to a generic or Kafka consumer while the data moves. The rule behind the decision is that the
 * program's hosts must never use two ensembles at once. The checks, the preview and `plan.ts` all follow it. Pure.
 */
import { canJoinDestinationEarly, type ConsumerMove } from "../driver";
import type { ProgramArgs } from "./args";
import type { Facts } from "./observe";

/** A consumer's move, with the one trait of its kind that affects the plan. */
export interface ProgramMove extends ConsumerMove<ProgramArgs, Facts> {
  /** Whether the program needs ZooKeeper to shut down. */
  readonly needsZooKeeperToStop: boolean;
}

type Treatment =
  /** The program keeps working, because the old addresses are forwarded to the destination. */
  | "forwarded"
  /** The program keeps running, but has no ZooKeeper until it is restarted, because the move stops `from`. */
  | "cut off"
  /** The program is stopped on every host before the data moves. */
  | "stopped";

export function chooseTreatment(move: ProgramMove): Treatment {
  if (cannotRunThroughMove(move)) return "stopped";
  if (move.route.forwards) {
    // Forwarding keeps a working program working. It is no use to a program that has already lost its ensemble.
    return hasLostZooKeeper(move) ? "stopped" : "forwarded";
  }
  // A host that still has the destination's addresses, from an earlier move, would connect before it is repointed.
  if (canJoinDestinationEarly(move)) return "stopped";
  return "cut off";
}

/** Whether the repointing may find the program running. A program that is known to be stopped cannot be reloaded. */
export function mayBeRunning(move: ProgramMove): boolean {
  if (cannotRunThroughMove(move)) return false;
  // Any other program counts as running until the journal shows a move that has taken its ensemble away.
  if (!hasLostZooKeeper(move)) return true;
  return chooseTreatment(move) !== "stopped";
}

/** Whether the user has asked for a stop, or the program could not shut down later, when it has no ZooKeeper. */
function cannotRunThroughMove({ consumer, route, needsZooKeeperToStop }: ProgramMove): boolean {
  return consumer.stopDuringPause === true || (needsZooKeeperToStop && !route.forwards);
}

/** Whether a move has already stopped or cut off the program, and no repointing has finished since. */
function hasLostZooKeeper({ past }: ProgramMove): boolean {
  return past?.precedingMove.kind === "fenced";
}
