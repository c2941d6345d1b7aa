/**
 * Tracks whether the transactions in a server's logs are all that it has committed after a given zxid, the _baseline_. Only then
 * does a search that finds no write prove that there was none. Transactions can be missing in three places:
 *
 * | gap           | cause                                           | evidence                                                     |
 * | ------------- | ----------------------------------------------- | ------------------------------------------------------------ |
 * | at the start  | old files were purged                           | all files are newer than the baseline, or as in the middle   |
 * | in the middle | a log was deleted, or a leader sent a snapshot  | a jump in the zxids, or a snapshot between two epochs' logs  |
 * | at the end    | a leader sent a snapshot                        | a snapshot that is newer than the last logged transaction    |
 *
 * A snapshot is evidence because a server that receives one from its leader has no log of the transactions that it had missed.
 */
import { parseFileZxid } from "../../protocol/files/file-name";
import { findProvenGap } from "../../protocol/files/zxid-gaps";
import type { DataFiles } from "./data-directory";

/** For `findProvenGap`, in place of the next zxid. */
const END_OF_LOGS = undefined;

export class LogContinuity {
  private readonly snapshotZxids: bigint[];
  private lastZxid: bigint;
  private hasGapAtStart: boolean;
  private hasGapInMiddle = false;

  constructor(
    files: DataFiles,
    private readonly baselineZxid: bigint,
  ) {
    this.snapshotZxids = files.snapshots.map(({ name }) => parseFileZxid(name));
    this.lastZxid = baselineZxid;
    // The files' names are checked, because the zxids in the logs do not reveal a gap before a new epoch.
    this.hasGapAtStart = areAllFilesNewer(files, baselineZxid);
  }

  /** Takes the next transaction of the logs. */
  add(zxid: bigint): void {
    if (this.hasGapBefore(zxid)) {
      const isFirstTxn = this.lastZxid === this.baselineZxid;
      if (isFirstTxn) this.hasGapAtStart = true;
      else this.hasGapInMiddle = true;
    }
    if (zxid > this.lastZxid) this.lastZxid = zxid;
  }

  /** For a caller who knows by other means that any transactions before the first logged one do not matter. */
  excuseGapAtStart(): void {
    this.hasGapAtStart = false;
  }

  /** Call this after the last transaction. */
  isComplete(): boolean {
    return !this.hasGapAtStart && !this.hasGapInMiddle && !this.hasGapBefore(END_OF_LOGS);
  }

  private hasGapBefore(nextZxid: bigint | typeof END_OF_LOGS): boolean {
    return findProvenGap(this.lastZxid, nextZxid, { snapshotZxids: this.snapshotZxids }) !== undefined;
  }
}

function areAllFilesNewer({ snapshots, logs }: DataFiles, baselineZxid: bigint): boolean {
  if (snapshots.length === 0 || logs.length === 0) return false;
  const areSnapshotsNewer = snapshots.every(({ name }) => parseFileZxid(name) > baselineZxid);
  // A log is named after its first transaction, so a log that continues the baseline has the next zxid in its name.
  const areLogsNewer = logs.every(({ name }) => parseFileZxid(name) > baselineZxid + 1n);
  return areSnapshotsNewer && areLogsNewer;
}
