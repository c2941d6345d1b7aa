/**
 * Determines where replication stands from the destination alone, because the relay keeps no state and may have been
 * killed at any point.
 *
 * A relay that starts does this ({@link readReplicationStatus}):
 * 1. Read the sessions, which come first in the tree that a leader sends to an empty server. The rest is not read.
 * 2. Send a *barrier*, a request that is made to fail and so changes nothing. Once the barrier is committed, no request
 *    of an earlier relay is still in flight.
 * 3. Read the destination's log up to the barrier, to find the relay's position (`mark.ts`).
 *
 * {@link measureLag} only reads that position, so it can run beside a relay.
 */
import { MigrationError, Refusal } from "../../engine/errors";
import { parseFileZxid } from "../protocol/files/file-name";
import { walkTree } from "../protocol/files/snapshot";
import { parseTxn } from "../protocol/files/txn";
import { countTxnsBetween } from "../protocol/files/zxid-order";
import { createBarrierRequest, isResultOfRequest, parseTxnHeader } from "../protocol/mark";
import { PacketType } from "../protocol/quorum-packet";
import { RelayPositionReader, VerifiedPositionReader } from "../protocol/read-marks";
import { isLeaderMode } from "../protocol/srvr";
import { listServerFiles } from "../server/data/data-directory";
import type { Ensemble, EnsemblePair, Server } from "../server/ensemble";
import { foreignWriteError, loggedFailureError } from "./diverged";
import { LogReader } from "./log-reader";
import { LogTailer } from "./log-tailer";
import { observeCommits } from "./observe-commits";
import { connectAsObserver } from "./observer-handshake";
import {
  findLeaderPeer,
  LEADER_SILENCE_TIMEOUT_MS,
  leaderSilentProblem,
  noLeaderError,
  type Peer,
} from "./peers";
import { encodeAlwaysFailingRequest } from "./request-packets";
import { SessionTable } from "./sessions";
import type { RecordedComparison } from "./verified-position";

/** The state of the destination when the relay starts or resumes. */
export interface ReplicationStatus {
  /** The destination's last zxid that `sessions` and `position` reflect. */
  readonly zxid: bigint;
  /** The sessions that are open on the destination. */
  readonly sessions: SessionTable;
  /** The old ensemble's last transaction that the destination holds. */
  readonly position: bigint;
  /**
   * The recorded progress of the comparison of both ensembles' logs (`log-comparison.ts`). It is noted in passing while
   * the newest logs are searched for `position`. Absent if no log was read.
   */
  readonly comparison?: RecordedComparison;
}

/**
 * @param seed the zxid of the old ensemble's last transaction in the seed snapshot
 * @throws Refusal if a relayed request has failed, or if another writer has changed the destination
 */
export async function readReplicationStatus(
  peers: readonly Peer[],
  seed: bigint,
): Promise<ReplicationStatus> {
  const leader = await findLeaderPeer(peers);
  if (!leader) throw noLeaderError(peers);
  const { zxid: sessionsZxid, sessions } = await readLeaderSessions(leader.peer);
  const zxid = await sendBarrierAndAwaitCommit(peers, sessionsZxid, sessions);
  return { zxid, sessions, ...(await findRelayPosition(leader.peer.server, zxid, seed)) };
}

/**
 * Counts the transactions that the destination lacks. It sends the destination nothing, so a relay may be running.
 * @param seed see {@link readReplicationStatus}
 * @param options.probesDonorLogs whether to read the next transactions as a new relay would, which fails if they were purged
 * @throws MigrationError if an ensemble has no leader, or if a writer other than the relay has changed the destination
 */
export async function measureLag(
  { from, to }: EnsemblePair,
  seed: bigint,
  { probesDonorLogs = false } = {},
): Promise<number> {
  // Ask `from` first, so that the time taken to read the destination's log does not count as lag.
  const originLeader = await requireLeader(from);
  const destinationLeader = await requireLeader(to);
  const { position } = await findRelayPosition(destinationLeader.server, destinationLeader.zxid, seed);
  if (probesDonorLogs)
    await new LogTailer(from.servers, position).readNext(originLeader.zxid, new AbortController().signal);
  return countTxnsBetween(position, originLeader.zxid);
}

async function requireLeader(ensemble: Ensemble): Promise<{ server: Server; zxid: bigint }> {
  const leaders: { server: Server; zxid: bigint }[] = [];
  for (const { server, answer } of await ensemble.status()) {
    if (answer?.kind === "serving" && isLeaderMode(answer.mode)) leaders.push({ server, zxid: answer.zxid });
  }
  const [leader] = leaders.sort((first, second) => (first.zxid > second.zxid ? -1 : 1));
  if (!leader)
    throw new MigrationError(
      "lag-without-leader",
      `the ${ensemble.side} has no leader. The replication lag cannot be measured without one. Check that its servers are running.`,
    );
  return leader;
}

/** Reads the leader's sessions as of the returned `zxid`, or slightly later. */
export async function readLeaderSessions(leader: Peer): Promise<{ zxid: bigint; sessions: SessionTable }> {
  const { socket, reader, syncPacket } = await connectAsObserver(leader, 0n);
  const sessions = new SessionTable();
  try {
    if (syncPacket.type !== PacketType.snap)
      throw new Error(`${reader.file}: no tree for an observer without data`);
    // The walk has read all sessions when it first yields.
    await walkTree(reader, { onSession: (id, timeoutMs) => sessions.add(id, timeoutMs) }).next();
    return { zxid: syncPacket.zxid, sessions };
  } finally {
    socket.destroy();
  }
}

/** Sends a barrier, and keeps `sessions` up to date until the barrier is committed. @returns the barrier's zxid */
async function sendBarrierAndAwaitCommit(
  peers: readonly Peer[],
  after: bigint,
  sessions: SessionTable,
): Promise<bigint> {
  const barrier = createBarrierRequest();
  const controller = new AbortController();
  const commits = observeCommits(peers, {
    after,
    signal: controller.signal,
    onReady: (observer) => observer.send(encodeAlwaysFailingRequest(barrier)),
  });
  const timeout = setTimeout(() => controller.abort(), LEADER_SILENCE_TIMEOUT_MS);
  try {
    for await (const transactions of commits) {
      timeout.refresh();
      for (const payload of transactions) {
        const txn = parseTxn(payload);
        sessions.update(txn);
        if (isResultOfRequest(parseTxnHeader(payload), barrier)) return txn.zxid;
      }
    }
  } finally {
    clearTimeout(timeout);
    controller.abort();
  }
  throw new Refusal([leaderSilentProblem(peers.map(({ server }) => server))]);
}

/**
 * Searches the logs, newest first, for a milestone: a record of the relay's position (`mark.ts`). Without a milestone, no
 * relay has run yet and the position is `seed`. Also notes what these logs record about the comparison.
 */
async function findRelayPosition(
  leader: Server,
  upTo: bigint,
  seed: bigint,
): Promise<Pick<ReplicationStatus, "position" | "comparison">> {
  const dataLogDir = leader.ensemble.dataLogDir;
  // Only logs are needed, so the log directory stands in for the snapshots' directory too.
  const { logs } = await listServerFiles(leader.host, { dataDir: dataLogDir, dataLogDir });
  // After the loop, this is the reader that began at the newest log with a milestone, or at the oldest log if none has one.
  let positionReader = new RelayPositionReader();
  let comparison: RecordedComparison = { unreadUpTo: upTo };
  for (const { name } of logs.toReversed()) {
    const after = parseFileZxid(name) - 1n;
    const marks = await readMarks(leader, { after, upTo });
    positionReader = marks.positionReader;
    // Skip a log that begins after `upTo`, of which nothing was read. Otherwise keep the record from the newest log.
    if (after < upTo)
      comparison = { verified: comparison.verified ?? marks.verifiedReader.position, unreadUpTo: after };
    if (positionReader.position !== undefined) break;
  }
  const [foreignWrite] = positionReader.foreign;
  if (foreignWrite) throw foreignWriteError(parseTxn(foreignWrite));
  if (positionReader.failed) throw loggedFailureError(positionReader.failed);
  return { position: positionReader.position ?? seed, comparison };
}

/** Feeds a range of the leader's transactions to new readers, because a reader needs its records in ascending order. */
async function readMarks(leader: Server, { after, upTo }: { readonly after: bigint; readonly upTo: bigint }) {
  const positionReader = new RelayPositionReader();
  const verifiedReader = new VerifiedPositionReader();
  for await (const transactions of new LogReader(leader, after).upTo(upTo)) {
    for (const payload of transactions) {
      positionReader.add(payload);
      verifiedReader.add(payload);
    }
  }
  return { positionReader, verifiedReader };
}
