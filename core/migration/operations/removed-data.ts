/** Keeps `removeData` from deleting what clients have written on an ensemble since a move left it. */
import type { Problem } from "../../engine/errors";
import { type Ensemble, formatServers } from "../../zookeeper/server/ensemble";
import { earlierMove } from "../state/earlier-move";
import { formatWrites, lastCopied } from "../preflight/left-behind";
import type { History } from "../state/history";
import { writesSince } from "../../zookeeper/server/writes-since";

/**
 * An ensemble that no move has left is not checked: its data is what `removeData` is about.
 * @param ensemble without the hosts that are gone, since nothing is deleted there
 * @param histories of all migrations on its hosts
 */
export async function checkRemovedData(
  ensemble: Ensemble,
  histories: readonly History[],
): Promise<Problem[]> {
  const lastMoves = histories.flatMap((history) => {
    const move = history.lastMoveTo(history.active);
    return move ? [{ history, move }] : [];
  });
  const [latest] = lastMoves.sort((a, b) => b.move.begun.localeCompare(a.move.begun));
  if (!latest) return [];
  const from = earlierMove(latest.move)?.donor;
  if (!ensemble.servers.some(({ name }) => name === from)) return [];
  const side = latest.history.active === "source" ? "target" : "source";
  const writes = await writesSince(ensemble, lastCopied(latest.history, side));
  if (writes.state === "absent") return [];
  return [
    {
      code: "writes-would-be-removed",
      where: formatServers(ensemble),
      found: formatWrites(writes, side),
      expected: "only data that the other ensemble got, since removeData leaves no copy",
      fix: "Nothing was removed. Set removeData: false, and after a rollback active: source. Run pulumi up, and then pulumi destroy: the data stays.",
    },
  ];
}
