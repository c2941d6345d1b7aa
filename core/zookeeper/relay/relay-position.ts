/**
 * Finds the relay's *position* in the log of the destination's leader: the old ensemble's last transaction that the
 * destination holds.
 *
 * Each relayed transaction carries only the low bits of its original zxid. Now and then the relay also logs a *milestone*,
 * which has a whole zxid (`mark.ts`). So the position follows from reading forwards, beginning at or before a milestone.
 * We first read only the newest log. If it has no milestone, we begin one log earlier and read forwards to the end again,
 * and so on. That reads the newer logs repeatedly, but seldom: every full log has a milestone.
 */
import { parseFileZxid } from "../protocol/files/file-name";
import { parseTxn } from "../protocol/files/txn";
import { RelayPositionReader, VerifiedPositionReader } from "../protocol/read-marks";
import { listServerFiles } from "../server/data/data-directory";
import type { Server } from "../server/ensemble";
import { foreignWriteError, loggedFailureError } from "./diverged";
import { LogReader } from "./log-reader";
import type { PartialSearch } from "./verified-position";

export interface RecordedProgress {
  /** The old ensemble's last transaction that the destination holds. */
  readonly position: bigint;
  /**
   * The same logs also record how far the two ensembles have been compared. This is what they have shown about that, so that
   * `verified-position.ts` need not read them again.
   */
  readonly comparisonSearch: PartialSearch;
}

/** Two readers that have been given all transactions after the destination's zxid `after`. */
interface LogScan {
  readonly after: bigint;
  readonly positionReader: RelayPositionReader;
  readonly verifiedReader: VerifiedPositionReader;
}

/**
 * @param upTo a zxid that the destination has committed
 * @param seed the zxid of the old ensemble's last transaction in the seed snapshot
 * @throws Refusal if a relayed request has failed, or if another writer has changed the destination
 */
export async function findRelayPosition(
  leader: Server,
  upTo: bigint,
  seed: bigint,
): Promise<RecordedProgress> {
  const scan = await scanSinceLastMilestone(leader, upTo);
  if (!scan) return { position: seed, comparisonSearch: { searchedAfter: upTo } };

  const { after, positionReader, verifiedReader } = scan;
  const [foreignWrite] = positionReader.foreign;
  if (foreignWrite) throw foreignWriteError(parseTxn(foreignWrite));
  if (positionReader.failed) throw loggedFailureError(positionReader.failed);
  return {
    // Without a milestone, no relay has run yet.
    position: positionReader.position ?? seed,
    comparisonSearch: { found: verifiedReader.position, searchedAfter: after },
  };
}

/**
 * Returns the scan that begins at the newest log with a milestone, or at the oldest log if none has one.
 * @returns undefined if nothing was logged up to `upTo`
 */
async function scanSinceLastMilestone(leader: Server, upTo: bigint): Promise<LogScan | undefined> {
  const { dataLogDir } = leader.ensemble;
  // Only logs are needed, so the log directory stands in for the snapshots' directory too.
  const { logs } = await listServerFiles(leader.host, { dataDir: dataLogDir, dataLogDir });
  const firstZxids = logs.map(({ name }) => parseFileZxid(name)).filter((zxid) => zxid <= upTo);
  let scan: LogScan | undefined;
  for (const firstZxid of firstZxids.toReversed()) {
    scan = await scanLogs(leader, { after: firstZxid - 1n, upTo });
    const hasMilestone = scan.positionReader.position !== undefined;
    if (hasMilestone) break;
  }
  return scan;
}

async function scanLogs(
  leader: Server,
  { after, upTo }: { readonly after: bigint; readonly upTo: bigint },
): Promise<LogScan> {
  const positionReader = new RelayPositionReader();
  const verifiedReader = new VerifiedPositionReader();
  for await (const transactions of new LogReader(leader, after).readUpTo(upTo)) {
    for (const payload of transactions) {
      positionReader.add(payload);
      verifiedReader.add(payload);
    }
  }
  return { after, positionReader, verifiedReader };
}
