/**
 * A check of `pulumi destroy` with `removeData`, which deletes an ensemble's data directories. Clients may have written to the
 * ensemble after a move abandoned it, and such writes exist nowhere else, so they must not be deleted.
 */
import type { Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { Plan } from "../../engine/step";
import { formatStrayWrites } from "../../migration/preflight/split-brain/abandoned-writes";
import { findWriteBaseline } from "../../migration/preflight/split-brain/writes-in-original-files";
import type { History } from "../../migration/state/history";
import { formatServers, type Ensemble } from "../../zookeeper/server/ensemble";
import { readWritesSince } from "../../zookeeper/server/writes-since";
import { listRetiredHosts } from "../../zookeeper/steps/service/stop";

/**
 * Only an abandoned ensemble is checked. For any other, deleting the data is the purpose of `removeData`.
 * @param ensemble excludes the hosts that are gone, because nothing is deleted on them
 * @param histories the histories of all migrations on the ensemble's hosts
 */
export async function checkRemovalLosesNoWrites(
  ensemble: Ensemble,
  histories: readonly History[],
): Promise<Problem[]> {
  const latest = findLatestMove(histories);
  if (!latest || !hasAbandoned(latest.move.plan, ensemble)) return [];
  const side = latest.history.active === "source" ? "target" : "source";
  const copied = findWriteBaseline(latest.history, side);
  const writes = await readWritesSince(ensemble, copied);
  if (writes.state === "absent") return [];
  // Logs that cannot be read now normally count as writes. But if the rollback could not read them either, it has
  // recorded no copied zxid, and the user has already accepted their loss.
  const isLossAccepted = writes.state === "unknown" && !copied;
  if (isLossAccepted) return [];
  return [
    {
      code: "writes-would-be-removed",
      where: formatServers(ensemble),
      message:
        `there are ${formatStrayWrites(writes, side)}. ` +
        "The other ensemble lacks any such writes, and removeData leaves no copy.",
      fix: "Nothing was removed. Set removeData: false. If you have rolled back, also set active: source. Run pulumi up, and then pulumi destroy, which now leaves the data on the hosts.",
    },
  ];
}

/** Finds the finished move that began last, among those of all migrations. */
function findLatestMove(histories: readonly History[]): { history: History; move: Run } | undefined {
  const lastMoves: { history: History; move: Run }[] = [];
  for (const history of histories) {
    const move = history.findLastMoveTo(history.active);
    if (move) lastMoves.push({ history, move });
  }
  return lastMoves.sort((a, b) => b.move.begun.localeCompare(a.move.begun))[0];
}

/** Compares addresses, because hosts may have been renamed since. */
function hasAbandoned(move: Plan, { servers }: Ensemble): boolean {
  const retired = listRetiredHosts(move).map((name) => move.members?.[name]);
  return servers.some(({ address }) => retired.includes(address));
}
