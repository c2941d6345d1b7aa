/**
 * Finds what clients have written on an ensemble after a move *abandoned* it, that is, copied its data to the other ensemble
 * and stopped it for good. Such writes exist if somebody has started the servers again. The active side lacks them, so
 * whatever replaces or deletes the abandoned data looks for them first.
 *
 * The journal records the last zxid that the move has copied, and anything in the ensemble's logs beyond that zxid was
 * written later. The logs are read from the disks, so the servers need not run.
 */
import { ABSENT } from "../../../engine/fact";
import type { Run } from "../../../engine/journal";
import { getOppositeSide, type ActiveSide } from "../../../engine/operation";
import { hasBackup } from "../../../zookeeper/server/data/backup";
import type { WriteBaseline } from "../../../zookeeper/server/data/changes-after";
import type { Ensemble, Server } from "../../../zookeeper/server/ensemble";
import { collectWrites, formatWriteList, type Writes } from "../../../zookeeper/server/writes-since";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { tail } from "../../../zookeeper/steps/tail/tail";
import { getRecordedEnsemble } from "../../inputs/sides";
import type { MigrationContext } from "../../state/context";
import type { History } from "../../state/history";
import { readWritesInCopiedFiles, readWritesInOriginalFiles, toEndOfEpoch } from "./server-writes";

/** Reads what clients have written on the inactive side since a finished move abandoned it. */
export async function readWritesSinceAbandoned(
  { runtime, history }: MigrationContext,
  side: ActiveSide,
): Promise<Writes> {
  const ensemble = getRecordedEnsemble(runtime, history.runs, side);
  const abandoningMove = history.findLastMoveTo(getOppositeSide(side));
  // Several undos can be unfinished at once, each on the hosts that it could not reach.
  const unfinishedMoves = listUnfinishedMovesAfter(abandoningMove, history.runs);
  const lastCopied = findLastCopiedZxid(history, side);
  // If no rollback has copied the target, then it was never abandoned, or the loss of all its data was accepted. The
  // source gets no such exception, because it has had data from the start.
  const hasNothingToProtect = side === "target" && !lastCopied;

  return collectWrites(ensemble, async (server) => {
    // If an unfinished move has replaced the server's files with a copy, it has checked the original files first. So
    // only the copy can have new writes.
    const replacingMove = await findMoveThatReplacedFiles(server, unfinishedMoves);
    if (replacingMove) return readWritesInCopiedFiles(server, replacingMove);
    if (hasNothingToProtect) return ABSENT;
    return readWritesInOriginalFiles(server, abandoningMove, lastCopied);
  });
}

/** Reads what clients have written on an ensemble since the unfinished `move` pinned it. */
export function readWritesSincePinned(ensemble: Ensemble, move: Run): Promise<Writes> {
  const lastCopied = findLastCopiedBy(move);
  return collectWrites(ensemble, (server) => readWritesInOriginalFiles(server, move, lastCopied));
}

/**
 * Returns the side's last transaction that was copied to the other side, or undefined if no finished move has copied the whole
 * ensemble.
 */
export function findLastCopiedZxid(history: History, side: ActiveSide): WriteBaseline | undefined {
  const move = history.findLastMoveTo(getOppositeSide(side));
  if (!move) return undefined;
  const lastCopied = findLastCopiedBy(move);
  if (!lastCopied) return undefined;
  // A rollback, unlike a migration, may run with the operator's consent to leave the latest writes behind on the target.
  // The whole epoch then counts as copied, so that those writes are not reported as a new loss.
  const seedParams = seed.findParams(move.plan);
  const wereLaterWritesGivenUp = side === "target" && seedParams?.acceptsLoss;
  return wereLaterWritesGivenUp ? toEndOfEpoch(lastCopied) : lastCopied;
}

/** The step `tail` copies the last transactions. Its `lastZxid` is the last one of the ensemble that it copies from. */
function findLastCopiedBy(move: Run): WriteBaseline | undefined {
  const zxid = tail.findResult(move)?.lastZxid;
  return zxid === undefined ? undefined : { zxid };
}

/** Lists the moves since `move`, or since the beginning, that are neither done nor completely undone. */
export function listUnfinishedMovesAfter(move: Run | undefined, runs: readonly Run[]): Run[] {
  const laterRuns = move ? runs.slice(runs.indexOf(move) + 1) : runs;
  return laterRuns.filter(({ plan, outcome }) => plan.operation.kind === "move" && outcome === undefined);
}

/** Finds the latest of these moves that has replaced the server's files, which shows in the backup that it has made. */
async function findMoveThatReplacedFiles(server: Server, moves: readonly Run[]): Promise<Run | undefined> {
  for (const move of moves.toReversed()) {
    if (await hasBackup(server, move.id)) return move;
  }
  return undefined;
}

/**
 * Returns a phrase that follows "there are".
 * @param writes must be in the state `known` or `unknown`
 */
export function formatStrayWrites(writes: Writes, side: ActiveSide): string {
  return writes.state === "known"
    ? `${formatWriteList(writes.value)} in the ${side}'s logs since the cutover: clients have written there`
    : `too few readable logs to tell whether clients have written on the ${side} since the cutover`;
}
