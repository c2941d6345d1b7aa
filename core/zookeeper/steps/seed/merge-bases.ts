/**
 * Merges the donor's files into one snapshot, for `merge-files.ts`:
 *
 * 1. Take the donor's newest complete snapshot as the _base_.
 * 2. Read the changes that the transaction logs make to it (`read-donor-logs.ts`).
 * 3. Hand the base with those changes applied (`merged-snapshot.ts`) to a _sink_, which streams it to wherever it is needed.
 *
 * If that does not yield the exact tree, the next older snapshot becomes the base. After the last base, the donor is refused.
 */
import { defineProblem, Refusal } from "../../../engine/errors";
import { BrokenFileError } from "../../protocol/files/broken-file";
import { parseFileZxid } from "../../protocol/files/file-name";
import type { MergeCorrections } from "../../protocol/files/merge-corrections";
import { repeatMergeIfNeeded } from "../../protocol/files/merge-snapshot";
import { CannotMergeError } from "../../protocol/files/znode-changes";
import { getVersionDir, listServerFiles } from "../../server/data/data-directory";
import type { Server } from "../../server/ensemble";
import { listCompleteSnapshots } from "../../server/server-snapshots";
import type { SnapshotSource } from "./distribute";
import { streamMergedSnapshot, type Merge } from "./merged-snapshot";
import {
  BrokenLogsRefusal,
  NO_SNAPSHOT,
  readLogChanges,
  type BaseSnapshot,
  type MergeOptions,
  type RecordPosition,
} from "./read-donor-logs";

/**
 * Opens the merged snapshot, and reads it to its end. A fault of the merge shows only while the snapshot is read, so a
 * sink is called again for each further base, and for a second pass over the same base. Each call must replace the
 * output of the previous call.
 */
export type SnapshotSink<Result> = (snapshot: SnapshotSource) => Promise<Result>;

export interface DonorPosition {
  /** The donor's last transaction in the merged snapshot. */
  readonly lastZxid: bigint;
  /** The log file and offset of that transaction, under the name that the journal uses. Undefined if no log follows the base. */
  readonly last: RecordPosition | undefined;
}

interface MergeRequest {
  readonly donor: Server;
  readonly options: MergeOptions;
  readonly log: (line: string) => void;
}

const MAX_NAMED_ORPHANS = 5;

/** @throws Refusal if the donor's files do not yield the exact tree */
export async function mergeOntoFirstUsableBase<Result>(
  request: MergeRequest,
  sink: SnapshotSink<Result>,
): Promise<Result & DonorPosition> {
  const failures: string[] = [];
  for await (const base of listBases(request)) {
    try {
      return await mergeOntoBase(request, base, sink);
    } catch (error) {
      if (isCausedByBase(error)) {
        const failure = describeFailure(base, error);
        failures.push(failure);
        request.log(`skipped ${failure}`);
        continue;
      }
      // Broken logs after the newest base are a fault to report. But the logs after an older base have often been
      // purged. That is normal, so the refusal below says instead why the newer bases have failed.
      const isOlderBase = failures.length > 0;
      if (error instanceof BrokenLogsRefusal && isOlderBase) break;
      throw error;
    }
  }
  throw new Refusal([inexactFilesProblem(request.donor, failures)]);
}

/** Whether an older base may avoid this error. */
function isCausedByBase(error: unknown): error is CannotMergeError | BrokenFileError {
  return error instanceof CannotMergeError || error instanceof BrokenFileError;
}

/** Yields the donor's snapshots from the newest on. Finally, the logs are tried alone if they may hold the whole history. */
async function* listBases({ donor, log }: MergeRequest): AsyncGenerator<BaseSnapshot> {
  yield* listCompleteSnapshots(donor, log);
  if (!(await hasDataBeforeLogs(donor))) yield NO_SNAPSHOT;
}

/**
 * Whether a snapshot precedes the first log. A migrated or restored server has such a snapshot, even if its first log
 * begins the first epoch and so looks like the whole history.
 */
async function hasDataBeforeLogs({ host, ensemble }: Server): Promise<boolean> {
  const { snapshots, logs } = await listServerFiles(host, ensemble);
  const [firstLog] = logs;
  if (!firstLog) return false;
  const snapshotZxids = snapshots.map(({ name }) => parseFileZxid(name));
  return snapshotZxids.some((zxid) => zxid > 0n && zxid < parseFileZxid(firstLog.name));
}

async function mergeOntoBase<Result>(
  { donor, options, log }: MergeRequest,
  base: BaseSnapshot,
  sink: SnapshotSink<Result>,
): Promise<Result & DonorPosition> {
  const { changes, last, notes } = await readLogChanges(donor, base, options);
  try {
    const merge = { donor, base, changes, log };
    logNotesOnLogs(merge, notes);
    const result = await repeatMergeIfNeeded((corrections) => runPass(merge, corrections, sink), log);
    return { ...result, lastZxid: changes.lastZxid, last };
  } finally {
    changes.close();
  }
}

/**
 * Streams the merged snapshot into the sink once.
 *
 * The stream may find out too late that its output is wrong. For example, it meets an ephemeral whose session is
 * missing from the table of sessions, which it has written already. The stream then records that in `corrections`, and
 * fails. `repeatMergeIfNeeded` runs a second pass with the same `corrections`, which applies them from the beginning.
 */
async function runPass<Result>(
  merge: Merge,
  corrections: MergeCorrections,
  sink: SnapshotSink<Result>,
): Promise<Result> {
  const result = await sink({
    lastZxid: merge.changes.lastZxid,
    open: (adaptations) => streamMergedSnapshot(merge, corrections, adaptations),
  });
  logOrphanedEphemerals(merge, corrections);
  return result;
}

function logNotesOnLogs({ donor, changes, log }: Merge, notes: readonly string[]): void {
  for (const note of notes) log(note);
  // Once a znode's `cversion` has overflowed, a leader logs digests that match no real tree.
  if (changes.overflow.firstParent !== undefined)
    log(
      `${changes.overflow.firstParent} has had 2^31 children, so no digest in the logs can confirm the copy`,
    );
  if (!changes.znodes.inMemory)
    log(`the logs of ${donor.name} are long, so they are merged through a temporary file`);
}

function logOrphanedEphemerals({ log }: Merge, corrections: MergeCorrections): void {
  const orphans = [...corrections.orphans.values()].slice(0, MAX_NAMED_ORPHANS);
  if (orphans.length > 0)
    log(`ephemerals without a session, such as ${orphans.join(", ")}, will expire after the move`);
}

function describeFailure(base: BaseSnapshot, error: CannotMergeError | BrokenFileError): string {
  const baseName = base === NO_SNAPSHOT ? "without a snapshot" : base.name;
  const reason = error instanceof BrokenFileError ? error.damage : error.message;
  return `${baseName}: ${reason}`;
}

const inexactFilesProblem = defineProblem(
  "donor-files-inexact",
  ({ name, ensemble }: Server, reasons: readonly string[]) => ({
    where: name,
    message:
      "its snapshots and transaction logs do not yield its exact tree, so they are not copied " +
      `(${reasons.join("; ") || "no snapshot is complete"}).`,
    fix:
      `If its ensemble serves, restart ZooKeeper on ${name}, so that another server leads. Otherwise move the snapshots out of ${getVersionDir(ensemble.dataDir)} ` +
      "on that host, so that another server's files are used. If every server lacks a znode's ACL, delete that znode and create it again. " +
      "Then run the same command again.",
  }),
);
