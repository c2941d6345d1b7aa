/**
 * Tries out servers as a client. The test write goes to the first server, and all others must then have applied it.
 *
 * It sets the data of a znode that does not exist. The leader turns that into an error transaction, which is proposed,
 * logged and committed like any other (`PrepRequestProcessor.pRequest`). So it needs no right on any znode, and changes
 * none.
 *
 * Only one session is open at a time. Servers before 3.4.6 that begin to serve in the same millisecond give out the
 * same session ids (ZOOKEEPER-1622). Closing one of these sessions would end the others too.
 */
import { MigrationError } from "../../engine/errors";
import { orNotYet, waitFor } from "../../engine/wait";
import { Code, ConnectionLost, KeeperError } from "../protocol/client";
import { formatAnswer } from "../protocol/srvr";
import type { Server } from "./ensemble";

const PROBE = "/zookeeper/pulumi-zookeeper-probe";

/** An ensemble that has just started may elect its leader once more. Then it closes every connection. */
const SETTLES_WITHIN_MS = 30_000;

/** Each server applies a transaction at a time of its own. */
const SEEN_WITHIN_MS = 10_000;

/** @throws MigrationError naming the server on which the write was not seen, or which does not stay connected */
export async function probeWrite(servers: readonly Server[]): Promise<void> {
  await onceSettled(() => probeOnce(servers));
}

/**
 * Opens a session and closes it again.
 * @returns the id that the server gave it
 * @throws MigrationError if the server does not stay connected
 */
export function probeSessionId(server: Pick<Server, "connect">): Promise<bigint> {
  return onceSettled(async () => {
    const client = await server.connect();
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
  if (!done) throw new MigrationError("probe-write-failed", found);
  return result as Result;
}

async function probeOnce([first, ...others]: readonly Server[]): Promise<void> {
  if (!first) return;
  const zxid = await write(first);
  for (const server of others) await expectApplied(server, zxid);
}

/** @returns the zxid of the write, or a later one */
async function write(server: Server): Promise<bigint> {
  const writer = await server.connect();
  try {
    // No znode has this version, so the write also fails if somebody has created this one.
    await writer.setData(PROBE, null, -2).catch((error: unknown) => {
      if (!(error instanceof KeeperError && REFUSED.includes(error.keeperCode))) throw error;
    });
    return await lastZxid(server);
  } finally {
    await writer.close();
  }
}

/** A server that requires a login refuses the request itself. Then the write is that of our session. */
const REFUSED: readonly number[] = [Code.noNode, Code.badVersion, Code.noAuth, Code.loginRequired];

/** The session shows that this server takes clients, too. */
async function expectApplied(server: Server, zxid: bigint): Promise<void> {
  await (await server.connect()).close();
  const observe = async () => ({ done: (await lastZxid(server)) >= zxid, found: "behind" });
  const { done } = await waitFor(observe, { timeoutMs: SEEN_WITHIN_MS });
  if (done) return;
  throw new MigrationError(
    "probe-write-not-seen",
    `${server.name}: a write acknowledged by the ensemble was not there ${SEEN_WITHIN_MS / 1000} s later`,
  );
}

async function lastZxid(server: Server): Promise<bigint> {
  const answer = await server.status();
  if (answer.kind === "serving") return answer.zxid;
  throw new ConnectionLost(server.name, {
    code: "probe-server-not-serving",
    reason: formatAnswer(answer),
    fix: "Check its log.",
  });
}
