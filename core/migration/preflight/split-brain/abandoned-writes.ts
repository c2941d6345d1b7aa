/**
 * Finds what clients have written on an ensemble after a move *abandoned* it, that is, copied its data to the other ensemble
 * and stopped it for good. Such writes exist if somebody has started the servers again. The active side lacks them, so
 * whatever replaces or deletes the abandoned data looks for them first.
 *
 * Each server holds one of two sets of files, and each set has its own reader:
 * - The *original files* are those with which the move has stopped the server. Every write after the last transaction that
 *   the move has copied is new. That transaction is the *baseline*.
 * - The *copied files* come from a later move back to this ensemble, which has not finished. That move has checked the original
 *   files before it replaced them, so only the copy can have new writes.
 *
 * The transaction logs are read from the disks, so the servers need not run. The result, `Writes`, has one of three states:
 * - `absent`: no client has written.
 * - `known`: clients have written, and the value lists what.
 * - `unknown`: no write was found, but too few logs can be read to rule one out.
 */
import { ABSENT } from "../../../engine/fact";
import type { Run } from "../../../engine/journal";
import { getOppositeSide, type ActiveSide } from "../../../engine/operation";
import { hasBackup } from "../../../zookeeper/server/data/backup";
import type { WriteBaseline } from "../../../zookeeper/server/data/logged-writes";
import type { Ensemble, Server } from "../../../zookeeper/server/ensemble";
import {
  collectWrites,
  formatWriteList,
  readServerWrites,
  type Writes,
} from "../../../zookeeper/server/writes-since";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { getRecordedEnsemble } from "../../inputs/sides";
import type { MigrationContext } from "../../state/context";
import { readWritesInCopiedFiles } from "./writes-in-copied-files";
import {
  findLastCopiedTransaction,
  findWriteBaseline,
  readWritesInOriginalFiles,
  toEndOfEpoch,
} from "./writes-in-original-files";

/** What the journal says about the inactive side. */
interface Abandonment {
  readonly side: ActiveSide;
  /** The last finished move away from that side, if there is one. */
  readonly move: Run | undefined;
  /** Undefined if there is no such move, or if that move has not copied the whole ensemble. */
  readonly baseline: WriteBaseline | undefined;
  /** The unfinished moves since then. They all lead to this side, because a move always leads to the inactive side. */
  readonly laterMoves: readonly Run[];
}

/** Reads what clients have written on the inactive side since a finished move abandoned it. */
export async function readWritesSinceAbandoned(
  { runtime, history }: MigrationContext,
  side: ActiveSide,
): Promise<Writes> {
  const ensemble = getRecordedEnsemble(runtime, history.runs, side);
  const move = history.findLastMoveTo(getOppositeSide(side));
  const abandonment: Abandonment = {
    side,
    move,
    laterMoves: listUnfinishedMovesAfter(move, history.runs),
    baseline: findWriteBaseline(history, side),
  };
  return collectWrites(ensemble, (server) => readWritesOnServer(server, abandonment));
}

async function readWritesOnServer(
  server: Server,
  { side, move, baseline, laterMoves }: Abandonment,
): Promise<Writes> {
  const replacingMove = await findMoveThatReplacedFiles(server, laterMoves);
  if (replacingMove) return readWritesInCopiedFiles(server, replacingMove);
  if (baseline) return readWritesInOriginalFiles(server, move, baseline);
  return readWritesWithoutBaseline(server, side);
}

/** Finds the latest of these moves that has replaced the server's files, which shows in the backup that it has made. */
async function findMoveThatReplacedFiles(server: Server, moves: readonly Run[]): Promise<Run | undefined> {
  for (const move of moves.toReversed()) {
    if (await hasBackup(server, move.id)) return move;
  }
  return undefined;
}

async function readWritesWithoutBaseline(server: Server, side: ActiveSide): Promise<Writes> {
  // A target without a baseline has nothing to protect, for one of two reasons:
  // - No rollback has abandoned it yet, so it has never been the active side.
  // - A rollback has copied nothing from it, because the operator has given up all of its data.
  if (side === "target") return ABSENT;

  // The source has had data from the start, and without a baseline its old writes cannot be told from new ones. Given no
  // baseline, this reader answers `unknown`.
  return readServerWrites(server, undefined);
}

/** Reads what clients have written on an ensemble since `move` stopped it, for a move that has not finished yet. */
export function readWritesSincePinned(ensemble: Ensemble, move: Run): Promise<Writes> {
  const baseline = findLastCopiedTransaction(move);
  return collectWrites(ensemble, (server) => readWritesInOriginalFiles(server, move, baseline));
}

/** Like {@link readWritesSincePinned}, for a single server. */
export function readServerWritesSincePinned(server: Server, move: Run): Promise<Writes> {
  const baseline = findLastCopiedTransaction(move);
  // If the operator has given up the latest writes, the log of a pinned server may still have them.
  const wereLaterWritesGivenUp = baseline && seed.findParams(move.plan)?.acceptsLoss;
  return readWritesInOriginalFiles(server, move, wereLaterWritesGivenUp ? toEndOfEpoch(baseline) : baseline);
}

/**
 * Lists the moves since `move`, or since the beginning, that are neither done nor completely undone. There can be several,
 * because a move whose undo could not reach a host stays unfinished, and does not keep a new move from running.
 */
export function listUnfinishedMovesAfter(move: Run | undefined, runs: readonly Run[]): Run[] {
  const laterRuns = move ? runs.slice(runs.indexOf(move) + 1) : runs;
  return laterRuns.filter(({ plan, outcome }) => plan.operation.kind === "move" && outcome === undefined);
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
