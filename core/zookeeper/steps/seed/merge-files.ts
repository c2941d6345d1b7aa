/**
 * Produces the seed, which is the one snapshot that a move gives the destination. Every seed is made this way, and no
 * ZooKeeper server ever replays the donor's logs for us:
 *
 * 1. Take the donor's newest complete snapshot as the base.
 * 2. Read the changes that the transaction logs make to it (`read-donor-logs.ts`).
 * 3. Stream the snapshot with those changes applied (`merged-snapshot.ts`) to a consumer, which writes it to the
 *    destination servers, or discards it in a trial.
 *
 * If that does not yield the exact tree, the next older snapshot becomes the base. After the last, the donor is refused.
 */
import { defineProblem, Refusal, requireNoProblems } from "../../../engine/errors";
import { runTrial } from "../../../engine/observation";
import { BrokenFileError } from "../../protocol/files/broken-file";
import { drainGenerator } from "../../protocol/files/drain";
import { parseFileZxid } from "../../protocol/files/file-name";
import { CannotMergeError } from "../../protocol/files/log-changes";
import type { MergeCorrections } from "../../protocol/files/merge-corrections";
import { repeatMergeIfNeeded } from "../../protocol/files/merge-snapshot";
import type { SnapshotRewrite } from "../../protocol/files/rewrite-snapshot";
import type { RewriteOptions } from "../../protocol/files/snapshot-rewriter";
import { getVersionDir, listServerFiles } from "../../server/data/data-directory";
import { listCompleteSnapshots } from "../../server/donor-files";
import type { Server } from "../../server/ensemble";
import { distributeSnapshot, type Distributed, type Distribution } from "./distribute";
import { streamMergedSnapshot, type Merge } from "./merged-snapshot";
import {
  BrokenLogsRefusal,
  NO_SNAPSHOT,
  readLogChanges,
  type BaseSnapshot,
  type MergeOptions,
  type RecordPosition,
} from "./read-donor-logs";
import { checkTreeLoadable, listKindsMadePersistent } from "./server-limits";

export type Seeded = Distributed & DonorPosition;

interface DonorPosition {
  /** The donor's last transaction in the distributed snapshot. */
  readonly lastZxid: bigint;
  /** Where that transaction is in the donor's logs. Undefined if no log follows the donor's snapshot. */
  readonly last: RecordPosition | undefined;
}

type Destination = Pick<Distribution["params"], "servers" | "limits">;

interface MergeRequest {
  readonly donor: Server;
  readonly options: MergeOptions;
  readonly log: (line: string) => void;
}

/** Starts to stream the merged snapshot, adapted to the servers that will load it. */
type OpenSnapshot = (adaptations: RewriteOptions) => SnapshotRewrite;

/** Opens the merged snapshot and reads it to its end. @param lastZxid the snapshot's last transaction */
type Consumer<Result> = (open: OpenSnapshot, lastZxid: bigint) => Promise<Result>;

const MAX_NAMED_ORPHANS = 5;

/**
 * Writes the seed to every destination server. The donor need not serve. If this fails, no server keeps a part of the snapshot.
 * @throws Refusal if the donor's files do not yield the exact tree, or if the destination could not load the tree
 */
export function mergeAndDistribute(
  donor: Server,
  distribution: Distribution,
  options: MergeOptions = {},
): Promise<Seeded> {
  const distribute: Consumer<Distributed> = (open, lastZxid) =>
    distributeSnapshot(distribution, lastZxid, open);
  return mergeOntoFirstUsableBase({ donor, options, log: distribution.log }, distribute);
}

/**
 * Merges the donor's files as a move would, and discards the result.
 * @param destination the servers that would have to load the tree. @default only the files are checked
 * @throws Refusal if the files do not yield the exact tree, or if those servers could not load it
 */
export async function tryMerge(donor: Server, destination?: Destination): Promise<void> {
  const discard: Consumer<unknown> = (open) =>
    destination ? requireLoadable(open, destination) : discardSnapshot(open);
  await runTrial(() => mergeOntoFirstUsableBase({ donor, options: {}, log: () => undefined }, discard));
}

async function discardSnapshot(open: OpenSnapshot): Promise<void> {
  await drainGenerator(open({ asPersistent: undefined }).bytes);
}

/** Adapts the snapshot to the destination, and discards it. @throws Refusal if those servers could not load its tree */
async function requireLoadable(open: OpenSnapshot, { servers, limits }: Destination): Promise<void> {
  const snapshot = open({ asPersistent: listKindsMadePersistent(limits) });
  await drainGenerator(snapshot.bytes);
  requireNoProblems(checkTreeLoadable(servers.join(","), limits, snapshot.result().written));
}

async function mergeOntoFirstUsableBase<Result>(
  request: MergeRequest,
  consume: Consumer<Result>,
): Promise<Result & DonorPosition> {
  const failures: string[] = [];
  for await (const base of listBases(request)) {
    try {
      return await mergeOntoBase(request, base, consume);
    } catch (error) {
      // An older snapshot often lacks its logs, because they were purged. That is normal, so stop here, and report
      // instead why the newer snapshots have failed.
      if (error instanceof BrokenLogsRefusal && failures.length > 0) break;
      if (!(error instanceof CannotMergeError || error instanceof BrokenFileError)) throw error;
      const failure = describeFailure(base, error);
      failures.push(failure);
      request.log(`skipped ${failure}`);
    }
  }
  throw new Refusal([inexactFilesProblem(request.donor, failures)]);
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
  consume: Consumer<Result>,
): Promise<Result & DonorPosition> {
  const { changes, last, notes } = await readLogChanges(donor, base, options);
  try {
    const merge = { donor, base, changes, log };
    logNotesOnLogs(merge, notes);
    // An ephemeral late in the stream can reveal that something earlier was wrong, such as the table of sessions. That is
    // then recorded in `corrections`, and the same base is streamed a second time.
    const mergeOnce = async (corrections: MergeCorrections) => {
      const open: OpenSnapshot = (adaptations) => streamMergedSnapshot(merge, corrections, adaptations);
      const result = await consume(open, changes.lastZxid);
      logOrphanedEphemerals(merge, corrections);
      return result;
    };
    const result = await repeatMergeIfNeeded(mergeOnce, log);
    return { ...result, lastZxid: changes.lastZxid, last };
  } finally {
    changes.close();
  }
}

function logNotesOnLogs({ donor, changes, log }: Merge, notes: readonly string[]): void {
  for (const note of notes) log(note);
  // Once a znode's `cversion` has overflowed, a leader logs digests that match no real tree.
  if (changes.overflowedParent !== undefined)
    log(`${changes.overflowedParent} has had 2^31 children, so no digest in the logs can confirm the copy`);
  if (!changes.inMemory)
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
