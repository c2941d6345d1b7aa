/**
 * Builds one server's tree as of exactly one transaction, from a snapshot and the logs after it. The server may be
 * serving or stopped, and nothing on its host changes.
 *
 * The newest snapshot before that transaction is tried first. If it is damaged, or was still being written when the
 * transaction committed, the next older one is used.
 */
import { defineProblem, Refusal } from "../../engine/errors";
import { BrokenFileError } from "../protocol/files/broken-file";
import { checkLogsReachServerZxid, isStartOfHistory } from "../protocol/files/choose-file-set";
import { formatZxid, parseFileZxid } from "../protocol/files/file-name";
import type { Bytes } from "../protocol/files/jute-stream";
import { CannotMergeError, LogChanges } from "../protocol/files/log-changes";
import { repeatMergeIfNeeded, walkMergedSnapshot } from "../protocol/files/merge-snapshot";
import { rewriteTree } from "../protocol/files/rewrite-snapshot";
import type { SnapshotVisitor } from "../protocol/files/snapshot";
import type { RewriteResult } from "../protocol/files/snapshot-rewriter";
import type { ZnodeView } from "../protocol/files/znode";
import { getZxidCounter } from "../protocol/files/zxid-order";
import { listServerFiles, type DataFiles, type NamedFile } from "../server/data/data-directory";
import {
  awaitLogsReachReportedZxid,
  isSnapshotUnfinished,
  readChildCounter,
  readSnapshotTxn,
  streamSnapshot,
} from "../server/donor-files";
import type { Server } from "../server/ensemble";
import { requireEpochsComplete } from "../server/epoch-ends";
import { LaterChanges } from "./later-changes";
import { describeCoveredRanges, walkUnbrokenLogs } from "./unbroken-logs";

/** The last transaction to include, by its zxid or by the leader's clock. Both are inclusive. */
export type Until =
  { readonly zxid: bigint; readonly timeMs?: never } | { readonly timeMs: number; readonly zxid?: never };

export interface ExportRequest {
  /** @default the last committed transaction */
  readonly until?: Until;
  /**
   * Consumes the snapshot, which has no sessions and no ephemerals. If the stream fails, it must pass the error on, and
   * may then be called again.
   */
  readonly write: (bytes: Bytes) => Promise<void>;
  readonly log: (line: string) => void;
  /** The new content of /zookeeper/config. @default its old content */
  readonly membership?: string;
  /**
   * Accepts the snapshot of a server that has lost all its logs, as ZooKeeper would, although it may reflect only a part
   * of some later transactions.
   * @default false
   */
  readonly allowsBareSnapshot?: boolean;
}

export interface ExportedTree extends Pick<RewriteResult, "written" | "ended"> {
  readonly server: string;
  /** The last transaction in the snapshot. */
  readonly zxid: bigint;
  /** Its time. Absent if no transaction follows the server's own snapshot. */
  readonly timeMs?: number;
  /** Whether the tree has the digest that the leader logged for it. False if there is none that can be compared. */
  readonly matchesDigest: boolean;
}

/**
 * @param isServing whether the server has a leader. Its logs may then hold proposals that are not committed yet
 * @throws Refusal if the server's files do not yield the requested tree
 */
export async function exportServerTree(
  server: Server,
  request: ExportRequest & { readonly isServing: boolean },
): Promise<ExportedTree> {
  const { until, log } = request;
  const history = await readHistory(server, request.isServing);
  const childCounter = await readChildCounter(server);
  const bases = listBases(history);
  const refuse = async (found: string) => {
    const starts = bases.map(({ zxid }) => zxid);
    return new Refusal([
      notCoveredProblem(server, found, await describeCoveredRanges(server, history, starts)),
    ]);
  };
  if (history.committedZxid !== undefined && (until?.zxid ?? 0n) > history.committedZxid)
    throw await refuse(`transactions up to ${formatZxid(history.committedZxid)}`);
  let obstacle = bases.length > 0 ? "files that begin after the requested point" : "no complete snapshot";
  for (const base of bases.toReversed()) {
    if (base.zxid > (until?.zxid ?? base.zxid)) continue;
    const name = base.snapshot?.name ?? "an empty tree";
    const changes = new LogChanges(base.zxid, { childCounter });
    try {
      const replay = await readReplay(history, { ...base, changes }, until);
      // A snapshot has no time, so only a transaction after it can show that it is old enough.
      if (until?.timeMs !== undefined && replay.timeMs === undefined) continue;
      // An older snapshot would need the same transactions.
      if (replay.gap !== undefined) throw await refuse(replay.gap);
      await requireEpochsComplete(server, replay.epochEnds);
      log(`${server.name}: applying the logs up to ${formatZxid(changes.lastZxid)} to ${name}`);
      return await writeMergedTree(history, { ...base, ...replay }, request);
    } catch (error) {
      if (!(error instanceof CannotMergeError || error instanceof BrokenFileError)) throw error;
      const reason = error instanceof BrokenFileError ? error.text : error.message;
      log(`${server.name}: skipped ${name}: ${reason}`);
      obstacle = `no usable snapshot before the requested point (${name}: ${reason})`;
    } finally {
      changes.close();
    }
  }
  throw await refuse(obstacle);
}

interface ServerHistory extends DataFiles {
  readonly server: Server;
  readonly finishedSnapshots: readonly NamedFile[];
  /** The last committed transaction of a serving server. No finished snapshot reflects a later one. */
  readonly committedZxid?: bigint;
}

/** A tree on which logs can be replayed. */
interface Base {
  /** Absent for the empty tree with which a 3.4 server begins. */
  readonly snapshot?: NamedFile;
  readonly zxid: bigint;
  /** The last transaction that the snapshot may reflect. Absent if that is the end of a stopped server's logs. */
  readonly horizon?: bigint;
}

interface Replay {
  readonly changes: LogChanges;
  readonly timeMs?: number;
  readonly epochEnds: readonly bigint[];
  /** Absent if the logs break off before the base's horizon. */
  readonly later?: LaterChanges;
  /** Why the logs do not reach the requested point. */
  readonly gap?: string;
}

/** The order of these queries matters, because the server keeps writing. */
async function readHistory(server: Server, isServing: boolean): Promise<ServerHistory> {
  const { snapshots } = await listServerFiles(server.host, server.ensemble);
  const unfinished = await Promise.all(snapshots.map((snapshot) => isSnapshotUnfinished(server, snapshot)));
  const committedZxid = isServing ? await awaitLogsReachReportedZxid(server) : undefined;
  if (isServing && committedZxid === undefined) throw new Refusal([stoppedServingProblem(server)]);
  const { logs } = await listServerFiles(server.host, server.ensemble);
  const finishedSnapshots = snapshots.filter((_, index) => !unfinished[index]);
  return { server, snapshots, finishedSnapshots, logs, committedZxid };
}

/** @returns the oldest first */
function listBases({ snapshots, finishedSnapshots, logs, committedZxid }: ServerHistory): Base[] {
  const zxids = snapshots.map(({ name }) => parseFileZxid(name));
  const bases = finishedSnapshots.map((snapshot): Base => {
    const zxid = parseFileZxid(snapshot.name);
    // A server begins a snapshot only after it has finished the previous one.
    return { snapshot, zxid, horizon: zxids.find((next) => next > zxid) ?? committedZxid };
  });
  const firstZxid = parseFileZxid(logs[0]?.name ?? "");
  // A restored or migrated server may have a snapshot that precedes even such a log.
  if (!isStartOfHistory(firstZxid, {}) || zxids.some((zxid) => zxid < firstZxid)) return bases;
  return [{ zxid: firstZxid - 1n, horizon: 0n }, ...bases];
}

/** Reads the logs from the base to the requested point, and on to the base's horizon. */
async function readReplay(
  history: ServerHistory,
  base: Base & Pick<Replay, "changes">,
  until: Until | undefined,
): Promise<Replay> {
  const { server, committedZxid } = history;
  const { changes } = base;
  const lastWanted = until?.zxid ?? committedZxid;
  if (base.snapshot) await readSnapshotTxn(server, base.snapshot, changes);
  const later = new LaterChanges();
  let timeMs: number | undefined;
  let isPast = false;
  const walk = await walkUnbrokenLogs(server, { ...history, after: base.zxid }, (txn, file, payload) => {
    isPast ||= txn.zxid > (lastWanted ?? txn.zxid) || txn.time > (until?.timeMs ?? Infinity);
    if (isPast) later.add(file, txn);
    else {
      changes.add(file, payload);
      timeMs = Number(txn.time);
    }
    if (!isPast && txn.zxid !== lastWanted) return "continue";
    const isBaseTooNew = until?.timeMs !== undefined && timeMs === undefined;
    return isBaseTooNew || txn.zxid >= (base.horizon ?? Infinity) ? "stop" : "continue";
  });

  const reaches = (zxid: bigint | undefined) =>
    (zxid !== undefined && walk.lastZxid >= zxid) ||
    (walk.gap === undefined && checkLogsReachServerZxid(server.name, walk.lastZxid, zxid).length === 0);
  const replay = { changes, timeMs, epochEnds: walk.epochEnds, ...(reaches(base.horizon) && { later }) };
  if (isPast || reaches(lastWanted)) return replay;
  const last = formatZxid(walk.lastZxid);
  return {
    ...replay,
    gap: walk.gap ? `a gap in the logs after ${last}: ${walk.gap}` : `transactions up to ${last}`,
  };
}

/** @throws CannotMergeError or BrokenFileError if this base does not yield the exact tree */
async function writeMergedTree(
  { server, logs }: ServerHistory,
  { snapshot, changes, later, timeMs }: Base & Replay,
  { write, log, membership, allowsBareSnapshot }: ExportRequest,
): Promise<ExportedTree> {
  if (!later && changes.treeDigest === undefined)
    throw new CannotMergeError("the logs break off, so they cannot show when it was complete");
  const requireExactTree = (tree: RewriteResult) => {
    requireNoLaterZxid(tree, changes.lastZxid);
    // A server digests paths in its JVM's charset, which its files do not reveal. A difference then proves nothing, and
    // the later transactions have to show that the tree is exact, as they do for servers without digests.
    const hasNonAsciiPath = [tree.written, tree.ended].some(
      ({ digest, asciiDigest }) => digest !== asciiDigest,
    );
    if (changes.treeDigest === undefined || (hasNonAsciiPath && later)) return;
    const merged = tree.input.digest;
    if (merged !== changes.treeDigest)
      throw new CannotMergeError(
        `the merged tree has the digest ${merged}, and the log has ${changes.treeDigest}`,
      );
  };
  const walk = async function* (writer: Required<SnapshotVisitor>) {
    const check = later?.startCheck();
    const input = snapshot && { file: snapshot.name, bytes: streamSnapshot(server, snapshot, log) };
    yield* walkMergedSnapshot(
      input,
      changes,
      withObserver(writer, (node) => check?.onNode(node)),
    );
    check?.finish();
  };
  const writeOnce = async () => {
    const isBare = allowsBareSnapshot && logs.length === 0;
    const check = isBare ? undefined : requireExactTree;
    const rewrite = rewriteTree(server.name, walk, { endsSessions: true, membership, check });
    await write(rewrite.bytes);
    return rewrite.result();
  };
  const result = await repeatMergeIfNeeded(writeOnce, (line) => log(`${server.name}: ${line}`));
  const { written, ended } = result;
  const matchesDigest = result.input.digest === changes.treeDigest;
  return { server: server.name, zxid: changes.lastZxid, timeMs, matchesDigest, written, ended };
}

function withObserver(
  writer: Required<SnapshotVisitor>,
  observe: (node: ZnodeView) => void,
): SnapshotVisitor {
  return {
    onSessionCount: (sessions) => writer.onSessionCount(sessions),
    onSession: (id, timeoutMs) => writer.onSession(id, timeoutMs),
    onAclCount: (lists) => writer.onAclCount(lists),
    onAcl: (key, list, record) => writer.onAcl(key, list, record),
    onNode(node) {
      observe(node);
      writer.onNode(node);
    },
  };
}

function requireNoLaterZxid({ written, ended }: RewriteResult, lastZxid: bigint): void {
  // A new leader stamps /zookeeper/config with the beginning of its epoch, which is no transaction.
  const laterZxid = [written.maxZxid, ended.maxZxid].find(
    (zxid) => zxid > lastZxid && getZxidCounter(zxid) > 0n,
  );
  if (laterZxid !== undefined)
    throw new CannotMergeError(`it already reflects the later transaction ${formatZxid(laterZxid)}`);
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

const stoppedServingProblem = defineProblem("backup-server-stopped-serving", ({ name }: Server) => ({
  where: name,
  message:
    "this server stopped serving while the backup began, so its last committed transaction is unknown.",
  fix: "Run the same command again.",
}));
