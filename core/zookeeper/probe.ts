/**
 * Tries out servers as a client. The test write creates and deletes a znode on the first server, and checks that the
 * others have applied that after a sync.
 *
 * The znode is below /zookeeper, so that we change no znode of the users, not even the cversion of the root. It is
 * ephemeral, so it disappears with its session even if we are killed in between.
 *
 * Only one session is open at a time. Servers before 3.4.6 that begin to serve in the same millisecond give out the
 * same session ids (ZOOKEEPER-1622). Closing one of these sessions would end the others too.
 */
import { UserError } from "../engine/errors";
import { orNotYet, waitFor } from "../engine/wait";
import type { Endpoint } from "../transports/contract";
import { ConnectionLost, connectZooKeeper, type ZooKeeperClient } from "../transports/zkwire";

const PARENT = "/zookeeper";
const PROBE = `${PARENT}/pulumi-zookeeper-probe`;

/** An ensemble that has just started may elect its leader once more. Then it closes every connection. */
const SETTLES_WITHIN_MS = 30_000;

/**
 * A leader answers a sync of its own clients at once (`matchSyncs` of ZooKeeper's CommitProcessor). It may apply a write
 * a moment later than a follower.
 */
const SEEN_WITHIN_MS = 10_000;

/** @throws UserError naming the server on which the write was not seen, or which does not stay connected */
export async function probeWrite(servers: readonly Endpoint[]): Promise<void> {
  let tries = 0;
  // Each try has its own path: after a lost connection, the old znode stays until its session times out.
  await onceSettled(() => probeOnce(servers, `${PROBE}-${++tries}`));
}

/**
 * Opens a session and closes it again.
 * @returns the id that the server gave it
 * @throws UserError if the server does not stay connected
 */
export function probeSessionId(server: Endpoint): Promise<bigint> {
  return onceSettled(async () => {
    const client = await connectZooKeeper(server);
    await client.close();
    return client.session.sessionId;
  });
}

/** Tries again as long as connections are lost. */
async function onceSettled<Result>(probe: () => Promise<Result>): Promise<Result> {
  let result: Result | undefined;
  const { done, found } = await waitFor(
    () =>
      orNotYet(async () => {
        result = await probe();
        return { done: true, found: "stayed connected" };
      }, ConnectionLost),
    { timeoutMs: SETTLES_WITHIN_MS, everyMs: 500 },
  );
  if (!done) throw new UserError(found);
  return result as Result;
}

async function probeOnce([first, ...others]: readonly Endpoint[], path: string): Promise<void> {
  if (!first) return;
  const zxid = await write(first, path);
  for (const server of others) await expectApplied(server, zxid);
}

/** @returns the zxid of the write */
async function write(server: Endpoint, path: string): Promise<bigint> {
  const writer = await connectZooKeeper(server);
  try {
    await writer.create(path, Buffer.from(new Date().toISOString()), { mode: "ephemeral" });
    await writer.delete(path);
    return await lastChange(writer);
  } finally {
    await writer.close();
  }
}

async function expectApplied(server: Endpoint, zxid: bigint): Promise<void> {
  const reader = await connectZooKeeper(server);
  try {
    const look = async () => {
      await reader.sync(PARENT);
      return { done: (await lastChange(reader)) >= zxid, found: PARENT };
    };
    const { done } = await waitFor(look, { timeoutMs: SEEN_WITHIN_MS });
    if (done) return;
    throw new UserError(
      `${server.host.name}: a write acknowledged by the ensemble was not there ${SEEN_WITHIN_MS / 1000} s later`,
    );
  } finally {
    await reader.close();
  }
}

/** The zxid at which a child of the parent was last created or deleted. Every server has the parent. */
async function lastChange(client: ZooKeeperClient): Promise<bigint> {
  return (await client.exists(PARENT))?.pzxid ?? -1n;
}
