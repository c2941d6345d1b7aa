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
import { askEach, isConfirmed, listEvidence, RETHROW_FAILED } from "../../engine/ask";
import { waitFor } from "../../engine/wait";
import { parseFileZxid } from "../protocol/files/file-name";
import { readTxnZxid } from "../protocol/files/txn";
import { getZxidCounter } from "../protocol/files/zxid-order";
import type { VerifiedPosition } from "../protocol/mark";
import { VerifiedPositionReader } from "../protocol/read-marks";
import { listServerFiles, type DataFiles } from "../server/data/data-directory";
import type { Server } from "../server/ensemble";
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
  // Unlike `LogReader`, this tolerates gaps and damage, which only make the comparison begin earlier.
  for await (const read of streamLogRecords(server, { log, bytes: 0 })) {
    if (read.kind === "file missing") break;
    const { records } = read;
    const earlier = records.filter(({ payload }) => readTxnZxid(payload) <= upTo);
    for (const { payload } of earlier) reader.add(payload);
    if (earlier.length < records.length) break;
  }
  return reader.position;
}

/**
 * Returns the zxid after which the destination's log is read if nothing has been compared yet.
 *
 * The destination's first snapshot is the seed, under the old ensemble's zxid, so normally we begin at that zxid. But a
 * server that joins an epoch without transactions is sent a snapshot whose counter is 0, and then has files such as:
 *
 *     snapshot.100000005 (the seed)    snapshot.3ea00000000    log.3eb00000001
 *
 * `LogReader` takes a snapshot between two transactions for a sign that the log lacks some, and after an election every
 * server may have such a snapshot. So we begin just before the destination's first transaction, here at 0x3eb00000000,
 * provided that we can tell which transaction that is.
 */
async function findDestinationStartZxid(
  peers: readonly Peer[],
  leaderFiles: DataFiles,
  seedZxid: bigint,
): Promise<bigint> {
  const hasSnapshotOfEmptyEpoch = listSnapshotZxids(leaderFiles).some((zxid) => getZxidCounter(zxid) === 0n);
  if (!hasSnapshotOfEmptyEpoch) return seedZxid;
  const firstZxid = await findFirstLoggedZxid(peers, seedZxid);
  const beginsLaterEpoch =
    firstZxid !== undefined && firstZxid > seedZxid && getZxidCounter(firstZxid) === 1n;
  return beginsLaterEpoch ? firstZxid - 1n : seedZxid;
}

/**
 * Finds the destination's first transaction. If all servers still have the seed, none has purged a log, so the oldest log
 * among them begins with that transaction.
 * @returns undefined if there is no log, or if a server lacks the seed or is unreachable
 */
async function findFirstLoggedZxid(peers: readonly Peer[], seedZxid: bigint): Promise<bigint | undefined> {
  const listFiles = ({ server }: Peer) => listServerFiles(server.host, server.ensemble);
  // An unreachable host yields an unknown answer, whereas a command that fails on a reachable host throws.
  const answers = await askEach(peers, listFiles, RETHROW_FAILED);
  const hasSeed = (files: DataFiles) => listSnapshotZxids(files).includes(seedZxid);
  const allHaveSeed = answers.every(([, answer]) => isConfirmed(answer, hasSeed));
  if (!allHaveSeed) return undefined;
  const allLogs = listEvidence(answers).flatMap(({ logs }) => logs);
  const [oldestZxid] = allLogs.map(({ name }) => parseFileZxid(name)).sort((a, b) => (a < b ? -1 : 1));
  return oldestZxid;
}

function listSnapshotZxids({ snapshots }: DataFiles): bigint[] {
  return snapshots.map(({ name }) => parseFileZxid(name));
}
