/**
 * Decides what happens to the servers of a ClickHouse cluster while the data moves, and whether a reload or a restart repoints
 * them afterwards. The plan and the preview both follow these answers. Pure.
 */
import { canJoinDestinationEarly } from "../driver";
import { getLoadedConfig } from "./configuration";
import type { Move } from "./facts";
import { listServerFacts, type ServerFacts } from "./server-facts";
import { canReloadZooKeeperConfig } from "./version";

/** The state of each server until it is repointed. */
type Treatment =
  /** The server's current configuration leads to a working ZooKeeper, so it accepts inserts. */
  | "serving"
  /** The server has no ZooKeeper, so it answers only SELECTs. */
  | "read-only"
  | "stopped";

export function chooseTreatment(move: Move): Treatment {
  // A repair moves no data. It only corrects the files on some hosts of a cluster that works.
  const isRepair = move.staleHosts !== undefined;
  if (isRepair) return "serving";
  if (move.consumer.pauseMode === "stopped") return "stopped";
  if (move.route.forwards) return "serving";
  // A server that has used the destination before, as in a rollback, may still have its addresses in memory. It would
  // connect as soon as the destination starts, but nothing may write there before the copy is verified.
  if (canJoinDestinationEarly(move)) return "stopped";
  return "read-only";
}

/** Whether a reload is enough to repoint the running server. Otherwise it is restarted. */
export function isRepointedByReload(move: Move, { version, configuration }: ServerFacts): boolean {
  if (!canReloadZooKeeperConfig(version)) return false;
  // A configuration can take values from znodes (`from_zk`). A reload reads those znodes through the old addresses, before it
  // applies the new addresses, and so succeeds only while the old addresses work.
  const readsZnodes = configuration && getLoadedConfig(configuration)?.readsZnodes;
  if (readsZnodes) return chooseTreatment(move) === "serving";
  return true;
}

/** Whether the move and the repointing need neither of the user's commands `stop` and `restart`. */
export function reloadsAllServers(move: Move): boolean {
  if (chooseTreatment(move) === "stopped") return false;
  return listServerFacts(move).every((server) => isRepointedByReload(move, server));
}
