/**
 * Decides how a move treats the servers of a ClickHouse cluster: whether they keep working or are stopped, whether a reload or
 * a restart repoints them, and in which order. The plan and the preview both follow these answers. Pure.
 */
import { listHostNames } from "../../arguments/hosts";
import { canJoinDestinationEarly, type ConsumerMove } from "../driver";
import type { ClickHouseArgs } from "./args";
import type { ClickHouseFacts, ReplicaServerFacts } from "./facts";
import { canReloadZooKeeperConfig } from "./version";

export type Move = ConsumerMove<ClickHouseArgs, ClickHouseFacts>;

/** The order in which the servers are repointed. A *wave* has one replica of every shard, so that the tables stay in service. */
export type SwitchOrder =
  /** The servers have no ZooKeeper until they are repointed, so all switch together. */
  | "at once, from an outage"
  /** Only the servers whose files are out of date switch, in waves. */
  | "repair in waves"
  /**
   * The servers work through the forwarded addresses, so no client waits for the repointing, and they switch in waves. Each
   * server loses its session twice, at the cutover and at its switch, and quorum inserts can fail both times.
   */
  | "in waves"
  /** Forwarded, but paused writers would have to wait for every wave. A reload disturbs no SELECT, so all reload together. */
  | "reload at once"
  /** The same, but some servers need a restart, which does disturb SELECTs. One wave goes first, and then all others. */
  | "restart in two groups";

export function chooseSwitchOrder(move: Move): SwitchOrder {
  if (!keepsServingUntilRepointed(move)) return "at once, from an outage";
  if (isRepair(move)) return "repair in waves";
  if (!hasPausedWriters(move)) return "in waves";
  return reloadsAllServers(move) ? "reload at once" : "restart in two groups";
}

/**
 * Whether each server has a working ZooKeeper with its current configuration, until its own repointing. That holds in a repair.
 * It also holds if the old addresses are forwarded, unless the user has asked to stop the servers during the pause.
 */
export function keepsServingUntilRepointed(move: Move): boolean {
  if (isRepair(move)) return true;
  return move.route.forwards === true && move.consumer.pauseMode !== "stopped";
}

/** Whether the consumer already works on the destination, and only the files on its `staleHosts` are corrected. */
function isRepair({ staleHosts }: Move): boolean {
  return staleHosts !== undefined;
}

/** A repair repoints only the `staleHosts`, and any other repointing all servers. */
export function willBeRepointed({ staleHosts }: Move, { name }: ReplicaServerFacts): boolean {
  return staleHosts === undefined || staleHosts.includes(name);
}

/** Whether the user's `writers.pause` commands keep the writers paused until the repointing has ended. */
function hasPausedWriters(move: Move): boolean {
  return move.consumer.writers.pause.length > 0 && !wasDeclaredAfterMove(move);
}

/**
 * A move runs the `writers.pause` commands of the consumers that it knows. If the data has already moved to the destination,
 * and this consumer's writers still run, then the user has declared the consumer only after that move.
 */
function wasDeclaredAfterMove({ past, route }: Move): boolean {
  if (!past || past.precedingMove.kind === "none") return false;
  const hasDataMoved = past.precedingMove.plan.route?.to === route.to;
  return hasDataMoved && past.hasRunningWriters;
}

/** Whether the move and the repointing run none of the commands `stop` and `restart`. */
export function reloadsAllServers(move: Move): boolean {
  return !mustStopServers(move) && listServerFacts(move).every((server) => isRepointedByReload(move, server));
}

/** Whether the servers are stopped while the data moves. */
export function mustStopServers(move: Move): boolean {
  if (keepsServingUntilRepointed(move)) return false;
  if (move.consumer.pauseMode === "stopped") return true;
  // A server that has used the destination before, as in a rollback, may still have its addresses in memory. It would
  // connect as soon as the destination starts, but nothing may write there before the copy is verified.
  return canJoinDestinationEarly(move);
}

/** Whether a reload is enough to repoint the running server. Otherwise it is restarted. */
export function isRepointedByReload(move: Move, { version, configuration }: ReplicaServerFacts): boolean {
  if (!canReloadZooKeeperConfig(version)) return false;
  // A configuration with `from_zk` substitutions reads znodes while it reloads, and does so through the old addresses.
  const needsOldAddresses = configuration?.loaded?.readsZnodes === true;
  return !needsOldAddresses || keepsServingUntilRepointed(move);
}

/** Returns the best facts about each server that the move has, which the decisions above are based on. */
export function listServerFacts({ consumer, facts, earlierFacts }: Move): readonly ReplicaServerFacts[] {
  if (facts) return facts.servers;
  // An offline plan contacts no host. It may have the facts from before the migration, whose tables' state is out of date.
  if (earlierFacts) return earlierFacts.servers.map((server) => ({ ...server, replicas: undefined }));
  return listHostNames(consumer.hosts).map((name) => ({ name }));
}
