/**
 * Finds the point from which a new relay continues the comparison of the two ensembles' logs (`log-comparison.ts`). That
 * point is a *verified position*: one zxid of each ensemble, up to which their logs were found equal. Earlier processes have
 * recorded such positions in the destination's log (`mark.ts`). We take the first of these that exists:
 * 1. The last position in the newest part of that log, which the relay has already searched when it started.
 * 2. The last position in the older logs of the destination's leader.
 * 3. The seed.
 *
 * A recorded position is true whichever server has it, and even if the record itself was never committed.
 */
import { waitFor } from "../../engine/wait";
import { parseFileZxid } from "../protocol/files/file-name";
import { readTxnZxid } from "../protocol/files/txn";
import type { VerifiedPosition } from "../protocol/mark";
import { VerifiedPositionReader } from "../protocol/read-marks";
import { listServerFiles } from "../server/data/data-directory";
import type { Server } from "../server/ensemble";
import { findDestinationStartZxid } from "./destination-start";
import { streamLogRecords } from "./log-records";
import { findLeaderPeer, LEADER_SILENCE_TIMEOUT_MS, noLeaderError, type Peer } from "./peers";

/** The outcome of searching only the newest part of the destination's log for a verified position. */
export interface PartialSearch {
  /** The last position in that part, if it has one. */
  readonly found?: VerifiedPosition;
  /** The search has covered the transactions after this zxid of the destination. */
  readonly searchedAfter: bigint;
}

/** @param seedZxid the zxid of the old ensemble's last transaction in the seed snapshot */
export async function findVerifiedPosition(
  peers: readonly Peer[],
  { found, searchedAfter }: PartialSearch,
  seedZxid: bigint,
): Promise<VerifiedPosition> {
  if (found) return found;

  const leader = await awaitLeader(peers);
  const leaderFiles = await listServerFiles(leader.host, leader.ensemble);
  const olderLogs = leaderFiles.logs.filter(({ name }) => parseFileZxid(name) <= searchedAfter);
  for (const { name } of olderLogs.toReversed()) {
    const position = await readLastPosition(leader, name, searchedAfter);
    if (position) return position;
  }

  const destinationZxid = await findDestinationStartZxid(peers, leaderFiles, seedZxid);
  return { originalZxid: seedZxid, destinationZxid, transactions: 0 };
}

/** Waits for a leader instead of failing at once, because an election on the destination must not end replication. */
async function awaitLeader(peers: readonly Peer[]): Promise<Server> {
  const observe = async () => {
    const leader = await findLeaderPeer(peers);
    return { done: leader !== undefined, found: leader ? "a leader" : "no leader", leader };
  };
  const lastObservation = await waitFor(observe, { timeoutMs: LEADER_SILENCE_TIMEOUT_MS });
  if (!lastObservation.leader) throw noLeaderError(peers);
  return lastObservation.leader.peer.server;
}

/** Returns the last position that one log file records up to the zxid `upTo`. */
async function readLastPosition(
  server: Server,
  log: string,
  upTo: bigint,
): Promise<VerifiedPosition | undefined> {
  const reader = new VerifiedPositionReader();
  // Gaps and damage are tolerated, because they only make the comparison begin earlier.
  for await (const read of streamLogRecords(server, { log, bytes: 0 })) {
    if (read.kind === "file missing") break;
    const { records } = read;
    const earlier = records.filter(({ payload }) => readTxnZxid(payload) <= upTo);
    for (const { payload } of earlier) reader.add(payload);
    if (earlier.length < records.length) break;
  }
  return reader.position;
}
