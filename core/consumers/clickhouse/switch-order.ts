/**
 * Decides in which order the servers of a ClickHouse cluster are switched to the destination. A *wave* is one replica of every
 * shard. Switching in waves keeps every table in service, but takes longer than switching all servers at once. Pure.
 *
 * The first row that applies decides:
 *
 * | situation                                 | order                     | why                                                      |
 * | ----------------------------------------- | ------------------------- | -------------------------------------------------------- |
 * | the servers are read-only or stopped      | `at once, from an outage` | no server accepts inserts until it is switched           |
 * | a repair                                  | `repair in waves`         | the cluster works, and only its `staleHosts` switch      |
 * | the writers are running                   | `in waves`                | the other replicas accept the inserts meanwhile          |
 * | writers are paused, and all can reload    | `reload at once`          | the writers are waiting, and a reload disturbs no SELECT |
 * | writers are paused, and some must restart | `restart in two groups`   | one group answers SELECTs while the other restarts       |
 */
import { hasMovedWithoutPausingWriters } from "../driver";
import type { Move } from "./facts";
import type { ServerFacts } from "./server-facts";
import { chooseTreatment, reloadsAllServers } from "./treatment";

export type SwitchOrder =
  "at once, from an outage" | "repair in waves" | "in waves" | "reload at once" | "restart in two groups";

export function chooseSwitchOrder(move: Move): SwitchOrder {
  if (chooseTreatment(move) !== "serving") return "at once, from an outage";
  if (move.staleHosts !== undefined) return "repair in waves";
  if (!areWritersPaused(move)) return "in waves";
  return reloadsAllServers(move) ? "reload at once" : "restart in two groups";
}

export function areWritersWaiting(move: Move): boolean {
  const order = chooseSwitchOrder(move);
  return order !== "in waves" && order !== "repair in waves";
}

/** If the user has `writers.pause` commands, the move normally runs them, and the writers wait until the repointing has ended. */
function areWritersPaused(move: Move): boolean {
  const hasPauseCommands = move.consumer.writers.pause.length > 0;
  return hasPauseCommands && !hasMovedWithoutPausingWriters(move);
}

/** A repair repoints only the `staleHosts`. Any other repointing includes all servers. */
export function willBeRepointed({ staleHosts }: Move, { name }: ServerFacts): boolean {
  return staleHosts === undefined || staleHosts.includes(name);
}
