/**
 * Keeps the data of the ensemble that the last move has left from being replaced or deleted while it has writes that the
 * other side lacks. How it was left is read from the journal, not from the arguments, which may have been changed since.
 */
import type { Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { Host } from "../../host/contract";
import { type Server, formatServers } from "../../zookeeper/server/ensemble";
import { epochOf } from "../../zookeeper/protocol/files/zxid-order";
import { followOrigin } from "../../zookeeper/steps/cutover/follow-step";
import { hasBackup } from "../../zookeeper/server/data/backup";
import { type Since, changesAfter } from "../../zookeeper/server/data/changes-after";
import { earlierMove } from "../state/earlier-move";
import { changesInEnsemble, formatChanges } from "../../zookeeper/server/data/ensemble-changes";
import { stage } from "../../zookeeper/steps/seed/stage";
import { tail } from "../../zookeeper/steps/tail/tail";
import { changesWhileFollowing } from "../../zookeeper/server/while-following";
import type { Context } from "../state/context";
import type { History } from "../state/history";

/** The last transaction of that side which the other one got. Undefined if no move has copied all its data. */
export function lastCopied(history: History, side: ActiveSide): Since | undefined {
  const move = history.lastMoveTo(side === "source" ? "target" : "source");
  const zxid = tail.resultIn(move)?.lastZxid;
  if (!move || zxid === undefined) return undefined;
  // The user has given up the rest of that epoch, which may be on disks that could not be read.
  const isRestLost = side === "target" && earlierMove(move)?.acceptDataLoss === true;
  return { zxid: isRestLost ? String(((epochOf(BigInt(zxid)) + 1n) << 32n) - 1n) : zxid };
}

/**
 * Reads the logs of every server of the side that is not active, running or not.
 * @returns what clients have written there since it was left; undefined if that cannot be told
 */
export async function writesSinceLeft(
  { runtime, history }: Context,
  side: ActiveSide,
): Promise<readonly string[] | undefined> {
  const observers = side === "source" ? earlierMove(history.lastMoveTo("target"))?.observers : [];
  const ensemble = runtime.ensemble(side).with({ observers });
  const { dataDir, dataLogDir } = ensemble;
  const unfinished = history.pendingMove ?? history.standby;
  const own = lastCopied(history, side);
  const read = async (host: Host) => {
    if (unfinished && (await hasBackup(host, { dataDir, dataLogDir, run: unfinished.id }))) {
      // This is a copy of ours. The server's own files were checked before they were backed up.
      return changesInCopy(ensemble.server(host.name), unfinished);
    }
    // A target that no rollback has copied was never left, or its loss was accepted.
    return side === "target" && !own ? [] : changesAfter(host, ensemble, own);
  };
  const hosts = ensemble.servers.map(({ host }) => host);
  return changesInEnsemble({ hosts, quorum: ensemble.quorum }, read);
}

/** None from the cutover on, and none in a move by snapshot: the undo of the move looks for those. */
async function changesInCopy(
  server: Server,
  { plan, found: results }: Run,
): Promise<readonly string[] | undefined> {
  const isFollowing = followOrigin.isIn(plan) && !tail.resultIn({ results });
  return isFollowing ? changesWhileFollowing(server, stage.resultIn({ results })?.lastZxid) : [];
}

/** The reason against replacing the data of that side by a move. */
export async function checkReplaced(context: Context, side: ActiveSide): Promise<Problem[]> {
  if (context.args.acceptDataLoss) return [];
  const changes = await writesSinceLeft(context, side);
  if (changes?.length === 0) return [];
  return [
    {
      code: "writes-would-be-replaced",
      where: formatServers(context.runtime.ensemble(side)),
      found: formatWrites(changes, side),
      expected: `a ${side} as it was left: the move replaces its data`,
      fix:
        `${changes ? "Copy what is needed of it to the other ensemble" : "Bring its hosts back if they are down"}. ` +
        "To go on without it, set acceptDataLoss: true and run pulumi up. It then stays only in version-2.aside-… on these hosts.",
    },
  ];
}

/** @param changes as {@link writesSinceLeft} returns them */
export function formatWrites(changes: readonly string[] | undefined, side: ActiveSide): string {
  return changes
    ? `${formatChanges(changes)} in the ${side}'s logs since the fence: clients have written there`
    : `too few readable logs to tell whether clients have written on the ${side} since the fence`;
}
