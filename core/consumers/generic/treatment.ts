/**
 * Decides what happens to a generic or Kafka consumer while the data moves. Pure.
 *
 * The decision is not stored. It is made before the move, for the checks, the preview and the steps that stop the program. It is
 * made again after the move, when the repointing is planned and must know in which state the program is.
 */
import { canJoinDestinationEarly, type ConsumerMove } from "../driver";
import type { ProgramArgs } from "./args";
import type { Facts } from "./observe";

/** A consumer's move, with the one trait of its kind that affects the plan. */
export interface ProgramMove extends ConsumerMove<ProgramArgs, Facts> {
  /** Whether the program needs ZooKeeper to shut down, as Kafka does. */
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
  if (findReasonToStop(move) !== undefined) return "stopped";
  return move.route.forwards ? "forwarded" : "cut off";
}

type ReasonToStop =
  /** The user has set `stopDuringPause`. */
  | "requested"
  /** Without forwarding, the program would have no ZooKeeper at the time of its restart, and could not shut down. */
  | "needs ZooKeeper to stop"
  /** Forwarding and a rolling restart suit only a program that works, and an earlier move has left this program without ZooKeeper. */
  | "too late to forward"
  /** Some host still has the destination's addresses from an earlier move, and would connect there before it is repointed. */
  | "might join early";

/** @returns undefined if the program can keep running */
function findReasonToStop(move: ProgramMove): ReasonToStop | undefined {
  const { consumer, route, needsZooKeeperToStop } = move;
  if (consumer.stopDuringPause === true) return "requested";
  if (route.forwards) return hasLostZooKeeper(move) ? "too late to forward" : undefined;
  if (needsZooKeeperToStop) return "needs ZooKeeper to stop";
  if (canJoinDestinationEarly(move)) return "might join early";
  return undefined;
}

/** Whether the repointing may find the program running. Only a running program can be reloaded instead of restarted. */
export function mayBeRunning(move: ProgramMove): boolean {
  const reason = findReasonToStop(move);
  if (reason === undefined) return true;
  // This reason also applies where no move has stopped anything. In a repair, for example, the hosts have the destination's
  // addresses because they work there. So the program counts as stopped only if the journal shows such a move.
  if (reason === "might join early") return !hasLostZooKeeper(move);
  return false;
}

/** Whether a finished move has stopped or cut off the program, and no repointing has finished since. */
function hasLostZooKeeper({ past }: ProgramMove): boolean {
  return past?.precedingMove.kind === "fenced";
}
