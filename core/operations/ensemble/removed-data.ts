/**
 * A check of `pulumi destroy` with `removeData`, which deletes an ensemble's data directories.
 *
 * An ensemble is _abandoned_ if the latest move has copied its data away and stopped its servers for good. If somebody has started them
 * again, clients may have written to them since. Such writes exist nowhere else, so they must not be deleted.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { getOppositeSide } from "../../engine/operation";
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

  const abandonedSide = getOppositeSide(latest.history.active);
  const lastCopied = findWriteBaseline(latest.history, abandonedSide);
  const laterWrites = await readWritesSince(ensemble, lastCopied);
  const hasNoLaterWrites = laterWrites.state === "absent";
  if (hasNoLaterWrites) return [];
  // Logs that cannot be read may have writes, and so normally cause a refusal. The exception is a rollback that has recorded no last
  // copied transaction: it could not read these logs either, and has run only because the operator accepted their loss.
  const isLossAccepted = laterWrites.state === "unknown" && !lastCopied;
  if (isLossAccepted) return [];
  return [writesWouldBeRemovedProblem(ensemble, formatStrayWrites(laterWrites, abandonedSide))];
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

/** Whether the move has stopped any of these servers for good. Compares addresses, because hosts may have been renamed since. */
function hasAbandoned(move: Plan, { servers }: Ensemble): boolean {
  const addressesByName = move.members ?? {};
  const stoppedAddresses = listRetiredHosts(move).map((name) => addressesByName[name]);
  return servers.some(({ address }) => stoppedAddresses.includes(address));
}

const writesWouldBeRemovedProblem = defineProblem(
  "writes-would-be-removed",
  (ensemble: Ensemble, writes: string) => ({
    where: formatServers(ensemble),
    message: `there are ${writes}. The other ensemble lacks any such writes, and removeData leaves no copy.`,
    fix: "Nothing was removed. Set removeData: false. If you have rolled back, also set active: source. Run pulumi up, and then pulumi destroy, which now leaves the data on the hosts.",
  }),
);
