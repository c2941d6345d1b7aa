/**
 * Seeds the destination in one pass: reads the donor's recent logs into memory, and applies them to its newest snapshot
 * on the way to the servers. Nothing is staged, and no server has to load the data twice.
 *
 * This covers only healthy files. Whatever is unusual raises a `CannotMergeError`, and the caller then leaves the files
 * to ZooKeeper itself (`offline-start.ts`), after checks that can explain what is wrong with them.
 */
import { formatFinding } from "../../../engine/errors";
import { BrokenFileError } from "../../protocol/files/broken-file";
import { chooseFileSet } from "../../protocol/files/choose-file-set";
import { drainGenerator } from "../../protocol/files/drain";
import { parseFileZxid } from "../../protocol/files/file-name";
import { CannotMergeError, LogChanges } from "../../protocol/files/log-changes";
import { MergeAgainError, walkMergedSnapshot } from "../../protocol/files/merge-snapshot";
import { rewriteTree } from "../../protocol/files/rewrite-snapshot";
import type { SnapshotVisitor } from "../../protocol/files/snapshot";
import type { RewriteResult } from "../../protocol/files/snapshot-rewriter";
import { listServerFiles, selectLogsToReplay, type NamedFile } from "../../server/data/data-directory";
import { seekLog } from "../../server/data/seek-log";
import { streamLogs } from "../../server/data/walk-logs";
import {
  awaitLogsReachReportedZxid,
  findNewestCompleteSnapshot,
  streamSnapshot,
} from "../../server/donor-files";
import type { Server } from "../../server/ensemble";
import { requireEpochsComplete } from "../../server/epoch-ends";
import { findLastTxnPosition, type CopiedSet } from "./copy-file-set";
import { distributeSnapshot, type Distributed, type Distribution } from "./distribute";

export interface Seeded extends Distributed, Pick<CopiedSet, "last"> {
  /** The donor's last transaction in the distributed snapshot. */
  readonly lastZxid: bigint;
}

/**
 * @param isEmptyTree see `DataFileListing.isEmptyTree`
 * @throws CannotMergeError if ZooKeeper has to compact the files. No server has received a snapshot then.
 * @throws Refusal if the destination could not load the tree, or if the donor lacks a log that another voter has
 */
export async function mergeAndDistribute(
  donor: Server,
  distribution: Distribution,
  { isEmptyTree = false } = {},
): Promise<Seeded> {
  try {
    const snapshot = await findNewestCompleteSnapshot(donor, distribution.log);
    const { changes, last, notes } = await readLogChanges(donor, snapshot, isEmptyTree);
    for (const note of notes) distribution.log(note);
    const walk = async function* (visitor: SnapshotVisitor) {
      const input = snapshot && {
        file: snapshot.name,
        bytes: streamSnapshot(donor, snapshot, distribution.log),
      };
      yield* walkMergedSnapshot(input, changes, visitor);
    };
    const distribute = () =>
      distributeSnapshot(distribution, changes.lastZxid, (options) =>
        rewriteTree(donor.name, walk, { ...options, check: (tree) => requireDonorsDigest(tree, changes) }),
      );
    const distributed = await distribute().catch((error: unknown) => {
      if (!(error instanceof MergeAgainError)) throw error;
      distribution.log(`copying once more, because ${error.message}`);
      return distribute();
    });
    return { ...distributed, lastZxid: changes.lastZxid, last };
  } catch (error) {
    throw error instanceof BrokenFileError ? new CannotMergeError(error.text) : error;
  }
}

/**
 * Reads the logs after the snapshot. They must reach the zxid that the donor reports now that the snapshot is complete,
 * because the snapshot may reflect any transaction up to that zxid.
 */
async function readLogChanges(donor: Server, snapshot: NamedFile | undefined, isEmptyTree: boolean) {
  const { host, ensemble } = donor;
  const reportedZxid = await awaitLogsReachReportedZxid(donor);
  const after = snapshot ? parseFileZxid(snapshot.name) : 0n;
  const { logs: present } = await listServerFiles(host, ensemble);
  const names = selectLogsToReplay(present, after);
  const first = present.find(({ name }) => name === names[0] && parseFileZxid(name) < after);
  const start = first && (await seekLog(host, { ...first, dataLogDir: ensemble.dataLogDir }, after));
  const changes = new LogChanges(after);
  const logs = await drainGenerator(
    streamLogs(host, { dataLogDir: ensemble.dataLogDir, names, start }, (payload, file) =>
      changes.add(file, payload),
    ),
  );
  // The snapshot is validated later, as it is merged.
  const snapshots = snapshot
    ? [{ name: snapshot.name, whole: true as const, maxZxid: after, treeBytes: 0 }]
    : [];
  const where = `${host.name}:${ensemble.dataDir}`;
  const choice = chooseFileSet({ where, snapshots, logs, isEmptyTree }, reportedZxid);
  if (!choice.ok) throw new CannotMergeError(choice.problems.map(formatFinding).join("; "));
  await requireEpochsComplete(donor, choice.set.epochEnds);
  return { changes, last: findLastTxnPosition(choice.set, logs), notes: choice.set.notes };
}

/** Compares the merged tree with the tree in the donor's memory, whose digest 3.6 and later log with each transaction. */
function requireDonorsDigest({ written, madePersistent }: RewriteResult, { treeDigest }: LogChanges): void {
  if (treeDigest === undefined || madePersistent > 0 || written.digest === treeDigest) return;
  throw new CannotMergeError(
    `the merged tree has the digest ${written.digest}, and the log has ${treeDigest}`,
  );
}
