/**
 * Prepares a server that no client has ever used. Such a server of 3.4 may have neither a snapshot nor a log, which looks
 * exactly like a wrong `dataDir`. Opening a session makes it log a transaction, and thereby show where it writes.
 */
import { waitFor } from "../../engine/wait";
import type { Server } from "./ensemble";
import { probeSessionId } from "./probe";
import { listFiles } from "./data/data-directory";
import { readLastLoggedZxid } from "./last-logged";

/** `srvr` counts the root twice, /zookeeper and /zookeeper/quota. From 3.5 on, a server always has a snapshot. */
const EMPTY_TREE_NODE_COUNT = 4;
/** A leader may answer once its followers have logged a transaction, shortly before its own log has it. */
const LOG_TIMEOUT_MS = 10_000;

/** Whether an answer to `srvr` shows that clients have no znodes on a server without snapshots. */
export function isEmptyTree({ nodeCount }: { readonly nodeCount: number }): boolean {
  return nodeCount <= EMPTY_TREE_NODE_COUNT;
}

/**
 * Makes sure that a server without snapshots whose tree is empty has a transaction log. Does nothing to other servers.
 * @returns whether it is such a server. Then its logs hold the whole tree, in whichever epoch they begin.
 */
export async function ensureEmptyTreeIsLogged(server: Server): Promise<boolean> {
  const { snapshots, logs } = await listFiles(server.host, server.ensemble);
  if (snapshots.length > 0) return false;
  const answer = await server.status();
  if (answer.kind !== "serving" || !isEmptyTree(answer)) return false;
  if (logs.length > 0) return true;
  await probeSessionId(server);
  // If no log appears, the folder is wrong, and staging refuses it.
  const observeLog = async () => ({ done: Boolean(await readLastLoggedZxid(server)), found: "no log" });
  await waitFor(observeLog, { timeoutMs: LOG_TIMEOUT_MS });
  return true;
}
