/**
 * Determines where replication stands from the destination alone, because the relay keeps no state and may have been
 * killed at any point. A relay does this when it starts:
 * 1. Join the destination's leader as an observer without data. The leader then sends its whole tree, of which we need
 *    only the beginning: the open sessions.
 * 2. Send a barrier. Once the barrier is committed, no request of an earlier relay is still in flight.
 * 3. Read the destination's log up to the barrier, to find how far earlier relays have got (`relay-position.ts`).
 */
import { Refusal } from "../../engine/errors";
import type { JuteStream } from "../protocol/files/jute-stream";
import { walkTree } from "../protocol/files/snapshot";
import { parseTxn } from "../protocol/files/txn";
import { createBarrierRequest, isResultOfRequest, parseTxnHeader } from "../protocol/mark";
import { PacketType } from "../protocol/quorum-packet";
import { observeCommits } from "./observe-commits";
import { connectAsObserver } from "./observer-handshake";
import {
  findLeaderPeer,
  LEADER_SILENCE_TIMEOUT_MS,
  leaderSilentProblem,
  noLeaderError,
  type Peer,
} from "./peers";
import { findRelayPosition, type RecordedProgress } from "./relay-position";
import { encodeAlwaysFailingRequest } from "./request-packets";
import { SessionTable } from "./sessions";

/** The state of the destination when the relay starts or resumes. */
export interface ReplicationStatus extends RecordedProgress {
  /** The destination's last zxid that the other fields reflect. */
  readonly zxid: bigint;
  /** The sessions that are open on the destination. */
  readonly sessions: SessionTable;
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
  const { position, comparisonSearch } = await findRelayPosition(leader.peer.server, zxid, seed);
  return { zxid, sessions, position, comparisonSearch };
}

/** Reads the leader's sessions as of the returned `zxid`, or slightly later. */
export async function readLeaderSessions(leader: Peer): Promise<{ zxid: bigint; sessions: SessionTable }> {
  const lastZxidOfEmptyServer = 0n;
  const { socket, reader, syncPacket } = await connectAsObserver(leader, lastZxidOfEmptyServer);
  try {
    if (syncPacket.type !== PacketType.snap)
      throw new Error(`${reader.file}: no tree for an observer without data`);
    return { zxid: syncPacket.zxid, sessions: await readSessionsAtStartOfTree(reader) };
  } finally {
    socket.destroy();
  }
}

/**
 * A tree consists of sessions, ACLs and znodes, in that order. `walkTree` yields only between znodes, so its first step
 * reads all sessions. We take no further step, and so never wait for the rest of the tree.
 */
async function readSessionsAtStartOfTree(reader: JuteStream): Promise<SessionTable> {
  const sessions = new SessionTable();
  const walk = walkTree(reader, { onSession: (id, timeoutMs) => sessions.add(id, timeoutMs) });
  await walk.next();
  return sessions;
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
