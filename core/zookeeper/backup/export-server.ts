/**
 * Builds one server's tree as of exactly one transaction, from a snapshot and the logs after it. The server may be
 * serving or stopped, and nothing on its host changes.
 *
 * The snapshot on which the logs are replayed is called the *base*. The newest snapshot before that transaction is
 * tried first. If it is damaged, or was still being written when the transaction committed, the next older one is used.
 * For each attempt, `read-replay.ts` reads the logs, and `write-merged-tree.ts` applies them.
 */
import { defineProblem, Refusal } from "../../engine/errors";
import { BrokenFileError } from "../protocol/files/broken-file";
import { formatZxid } from "../protocol/files/file-name";
import { CannotMergeError, LogChanges } from "../protocol/files/log-changes";
import { readChildCounter } from "../server/donor-files";
import type { Server } from "../server/ensemble";
import { requireEpochsComplete } from "../server/epoch-ends";
import { describeCoveredRanges } from "./covered-ranges";
import { readReplay, type Until } from "./read-replay";
import { listBases, readHistory, type ServerHistory } from "./server-history";
import { writeMergedTree, type ExportedTree, type WriteOptions } from "./write-merged-tree";

export type { ExportedTree, Until };

export interface ExportRequest extends WriteOptions {
  /** @default the last committed transaction */
  readonly until?: Until;
}

/**
 * @param request.isServing whether the server has a leader. Its logs may then hold proposals that are not committed yet
 * @throws Refusal if the server's files do not yield the requested tree
 */
export async function exportServerTree(
  server: Server,
  request: ExportRequest & { readonly isServing: boolean },
): Promise<ExportedTree> {
  const { until, log } = request;
  const history = await readHistory(server, request);
  const childCounter = await readChildCounter(server);
  const bases = listBases(history);
  const { committedZxid } = history;
  if (committedZxid !== undefined && until?.zxid !== undefined && until.zxid > committedZxid)
    throw await createNotCoveredRefusal(history, `transactions up to ${formatZxid(committedZxid)}`);

  // What the server has instead of the requested point. It completes the refusal if no base works.
  let obstacle = bases.length > 0 ? "files that begin after the requested point" : "no complete snapshot";
  const usableBases = bases.filter(({ zxid }) => until?.zxid === undefined || zxid <= until.zxid);
  for (const base of usableBases.toReversed()) {
    const name = base.snapshot?.name ?? "an empty tree";
    const changes = new LogChanges(base.zxid, { childCounter });
    try {
      const replay = await readReplay(history, { base, changes, until });
      // A snapshot does not record when it was taken. It is known to precede the requested time only if a transaction
      // after it does too. If there is no such transaction, try an older snapshot.
      if (until?.timeMs !== undefined && replay.timeMs === undefined) continue;
      // The logs do not reach the requested point. Give up, because an older snapshot would need the same missing
      // transactions.
      if (replay.gap !== undefined) throw await createNotCoveredRefusal(history, replay.gap);
      await requireEpochsComplete(server, replay.epochEnds);
      log(`${server.name}: applying the logs up to ${formatZxid(changes.lastZxid)} to ${name}`);
      return await writeMergedTree({ history, base, replay }, request);
    } catch (error) {
      if (!(error instanceof CannotMergeError || error instanceof BrokenFileError)) throw error;
      const reason = error instanceof BrokenFileError ? error.text : error.message;
      log(`${server.name}: skipped ${name}: ${reason}`);
      obstacle = `no usable snapshot before the requested point (${name}: ${reason})`;
    } finally {
      changes.close();
    }
  }
  throw await createNotCoveredRefusal(history, obstacle);
}

/**
 * Reads all logs, to tell the operator which points can be backed up.
 * @param found what the server has instead of the requested point
 */
async function createNotCoveredRefusal(history: ServerHistory, found: string): Promise<Refusal> {
  const starts = listBases(history).map(({ zxid }) => zxid);
  const ranges = await describeCoveredRanges(history.server, history, starts);
  return new Refusal([notCoveredProblem(history.server, found, ranges)]);
}

const notCoveredProblem = defineProblem(
  "backup-point-not-covered",
  ({ name }: Server, found: string, ranges: readonly string[]) => ({
    where: name,
    message:
      `the requested point cannot be backed up, because the server has ${found}. ` +
      `Its files cover ${ranges.join(", and ") || "nothing"}.`,
    fix: "Pass --until with a zxid or time in such a range, or bring back a server that has the missing files.",
  }),
);
