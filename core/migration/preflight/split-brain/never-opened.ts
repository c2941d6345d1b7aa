/**
 * Proves that an interrupted commit has not opened its destination to clients. Only then may the commit be withdrawn
 * (`interrupted-commit.ts`), because the undo that follows discards the destination's data.
 */
import { askEach, selectConfirmed } from "../../../engine/ask";
import { ABSENT } from "../../../engine/fact";
import type { Run } from "../../../engine/journal";
import { parseFileZxid } from "../../../zookeeper/protocol/files/file-name";
import { isProcessUp } from "../../../zookeeper/protocol/srvr";
import { isRecordedAsClosed } from "../../../zookeeper/server/closed";
import { listServerFiles } from "../../../zookeeper/server/data/data-directory";
import type { Ensemble, Server, ServerStatus } from "../../../zookeeper/server/ensemble";
import { isPortClosed } from "../../../zookeeper/server/port-rule";
import { collectWrites, readServerWrites, type Writes } from "../../../zookeeper/server/writes-since";
import { commit } from "../../../zookeeper/steps/cutover/commit";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { tail } from "../../../zookeeper/steps/tail/tail";

/**
 * Whether no client can have written on the destination `to`. Anything that cannot be observed counts against that.
 * @param statuses the status of each server of `to` that the move has started
 */
export async function hasNeverOpened(
  to: Ensemble,
  statuses: readonly ServerStatus[],
  run: Run,
): Promise<boolean> {
  // A live move starts its destination behind a firewall rule. Without that rule, nothing has kept clients out.
  const wasStartedClosed = commit.findParams(run.plan)?.isClosed;
  if (!wasStartedClosed) return false;
  if (!(await areAllServersClosed(statuses))) return false;
  return hasNoClientWrites(to.selectServers(statuses.map(({ name }) => name)), run);
}

/** One open server is enough for a client to write, so every server must be seen to be closed. */
async function areAllServersClosed(statuses: readonly ServerStatus[]): Promise<boolean> {
  const closed = selectConfirmed(await askEach(statuses, isServerClosed));
  return closed.length === statuses.length;
}

async function isServerClosed({ server, answer }: ServerStatus): Promise<boolean> {
  if (await isPortClosed(server.endpoint)) return true;
  // A reboot removes the firewall rule. But a server that is recorded as closed cannot start without the rule, so it
  // still counts as closed while it is down.
  return !isProcessUp({ answer }) && isRecordedAsClosed(server);
}

/** Whether the logs of the started servers show no client's write after the last transaction that the move has copied. */
async function hasNoClientWrites(started: Ensemble, run: Run): Promise<boolean> {
  const copiedZxid = tail.findResult(run)?.zxid;
  if (copiedZxid === undefined) return false;
  const writes = await collectWrites(started, (server) => readRemainingWrites(server, run, copiedZxid));
  return writes.state === "absent";
}

/** The logs of a wiped server are inconclusive, but it has no client writes left that undoing the move could destroy. */
async function readRemainingWrites(server: Server, run: Run, copiedZxid: string): Promise<Writes> {
  const writes = await readServerWrites(server, { zxid: copiedZxid });
  if (writes.state === "unknown" && (await wasWipedSinceSeeding(server, run))) return ABSENT;
  return writes;
}

/**
 * Whether the server's files were wiped since the move filled it. A server that starts without files writes an empty
 * snapshot, whose zxid is lower than that of the snapshot from the move.
 */
async function wasWipedSinceSeeding({ host, ensemble }: Server, run: Run): Promise<boolean> {
  const seeded = seed.findResult(run);
  const { snapshots } = await listServerFiles(host, ensemble);
  return (
    seeded !== undefined && snapshots.some(({ name }) => parseFileZxid(name) < parseFileZxid(seeded.name))
  );
}
