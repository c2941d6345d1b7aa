/** Closes another client's session, which ZooKeeper has no request for. */
import { MigrationError } from "../../engine/errors";
import { SessionExpired } from "../protocol/client/errors";
import type { Ensemble } from "./ensemble";

/** Resumes the session as its client would, and closes it. @returns false if it had already ended */
export async function closeSession({ servers }: Ensemble, sessionId: bigint): Promise<boolean> {
  const resume = { sessionId, password: computeSessionPassword(sessionId) };
  let failure: unknown;
  for (const server of servers) {
    try {
      await (await server.connect({ resume })).close();
      return true;
    } catch (error) {
      if (error instanceof SessionExpired) return false;
      if (!(error instanceof MigrationError)) throw error;
      failure = error;
    }
  }
  throw failure;
}

/** `ZooKeeperServer.superSecret`, which is the same in every installation. */
const SERVER_SECRET = 0xb3415c00n;
/** The constants of `java.util.Random`. */
const MULTIPLIER = 0x5deece66dn;
const INCREMENT = 0xbn;

/**
 * The first 16 bytes of `new Random(sessionId ^ superSecret)`.
 * @see org.apache.zookeeper.server.ZooKeeperServer#generatePasswd
 */
function computeSessionPassword(sessionId: bigint): Buffer {
  const password = Buffer.alloc(16);
  let seed = sessionId ^ SERVER_SECRET ^ MULTIPLIER;
  for (let offset = 0; offset < password.length; offset += 4) {
    seed = BigInt.asUintN(48, seed * MULTIPLIER + INCREMENT);
    password.writeUInt32LE(Number(seed >> 16n), offset);
  }
  return password;
}
