/**
 * Determines the replication status from the destination alone, because the relay keeps no state and may have been
 * killed at any point.
 *
 * 1. Read the sessions, which come first in the tree that a leader sends to an empty server. The rest is not read.
 * 2. Send a barrier. Once the barrier is committed, no request of an earlier relay is still in flight.
 * 3. Read the destination's log up to the barrier, to find the relay's position (`mark.ts`).
 */
import { Refusal } from "../../engine/errors";
import type { Server } from "../server/ensemble";
import { zxidOf } from "../protocol/files/file-name";
import { walkTree } from "../protocol/files/snapshot";
import { txnOf } from "../protocol/files/txn";
import { listFiles } from "../server/data/data-directory";
import { foreign } from "./diverged";
import { follow } from "./follow";
import { LogReader } from "./log-reader";
import { Sessions } from "./sessions";
import { barrier, headerOf, isSame, Trail } from "../protocol/mark";
import { enter } from "./observer";
import { LEADER_SILENCE_TIMEOUT_MS, leaderOf, leaderSilent, type Peer } from "./peers";
import { PacketType } from "../protocol/quorum-packet";
import { failingPacket, type Status } from "./submission";

/**
 * @param seed the zxid of the old ensemble's last transaction in the seed snapshot
 * @throws Refusal if a writer other than the relay has changed the destination
 */
export async function statusOf(peers: readonly Peer[], seed: bigint): Promise<Status> {
  const leader = await leaderOf(peers);
  if (!leader) throw noLeader(peers);
  const { zxid: since, sessions } = await sessionsOf(leader.peer);
  const zxid = await settle(peers, since, sessions);
  return { zxid, sessions, position: await positionIn(leader.peer.server, zxid, seed) };
}

/** Reads the leader's sessions as of the returned `zxid`, or slightly later. */
async function sessionsOf(leader: Peer): Promise<{ zxid: bigint; sessions: Sessions }> {
  const { socket, reader, how } = await enter(leader, 0n);
  const sessions = new Sessions();
  try {
    if (how.type !== PacketType.snap) throw new Error(`${reader.file}: no tree for an observer without data`);
    await walkTree(reader, { onSession: (id, timeoutMs) => sessions.add(id, timeoutMs) }).next();
    return { zxid: how.zxid, sessions };
  } finally {
    socket.destroy();
  }
}

/** Sends a barrier, and keeps `sessions` up to date until the barrier is committed. @returns the barrier's zxid */
async function settle(peers: readonly Peer[], after: bigint, sessions: Sessions): Promise<bigint> {
  const end = barrier();
  const enough = new AbortController();
  const joined = follow(peers, {
    after,
    signal: enough.signal,
    onReady: (observer) => observer.send(failingPacket(end)),
  });
  const timeout = setTimeout(() => enough.abort(), LEADER_SILENCE_TIMEOUT_MS);
  try {
    for await (const transactions of joined) {
      timeout.refresh();
      for (const payload of transactions) {
        const txn = txnOf(payload);
        sessions.update(txn);
        if (isSame(headerOf(payload), end)) return txn.zxid;
      }
    }
  } finally {
    clearTimeout(timeout);
    enough.abort();
  }
  throw new Refusal([leaderSilent(peers)]);
}

/**
 * Searches the logs, newest first, for a milestone. Without a milestone, no relay has run yet and the position is
 * `seed`.
 */
async function positionIn(leader: Server, upTo: bigint, seed: bigint): Promise<bigint> {
  const dataLogDir = leader.folders.log;
  const { logs } = await listFiles(leader.host, { dataDir: dataLogDir, dataLogDir });
  let trail = new Trail();
  for (const { name } of logs.toReversed()) {
    trail = new Trail();
    const after = zxidOf(name) - 1n;
    for await (const transactions of new LogReader(leader, after).upTo(upTo))
      transactions.forEach(trail.add, trail);
    if (trail.position !== undefined) break;
  }
  const [stray] = trail.foreign;
  if (stray) throw foreign(txnOf(stray));
  return trail.position ?? seed;
}

function noLeader(peers: readonly Peer[]): Refusal {
  return new Refusal([
    {
      code: "live-without-leader",
      where: peers.map(({ server }) => server.name).join(", "),
      found: "no server that leads",
      expected: "the new ensemble, started and with a leader",
      fix: "Look at `srvr` and the log of each of its servers.",
    },
  ]);
}
