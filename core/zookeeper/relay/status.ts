/**
 * Finds out where the new ensemble stands, from the ensemble alone. The relay may have been killed at any moment, and
 * keeps no state.
 *
 * 1. Read its sessions. They come first in the tree that a leader sends to a server without data. We do not wait for
 *    the rest.
 * 2. Send a barrier. When it comes back, nothing of an earlier relay is on its way any more.
 * 3. Read its log up to there. It says how far the relay got (`mark.ts`).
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
 * @param seed the old ensemble's last transaction in the snapshot that the new one began with
 * @throws Refusal if somebody else has written there
 */
export async function statusOf(peers: readonly Peer[], seed: bigint): Promise<Status> {
  const leader = await leaderOf(peers);
  if (!leader) throw noLeader(peers);
  const { zxid: since, sessions } = await sessionsOf(leader.peer);
  const zxid = await settle(peers, since, sessions);
  return { zxid, sessions, position: await positionIn(leader.peer.server, zxid, seed) };
}

/** The sessions are those at `zxid`, or a little later. */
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

/** Keeps the sessions up to date until a barrier comes back. @returns its zxid */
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

/** Reads back to the newest log that has a milestone. If there is none, no relay was there yet. */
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
