/**
 * Closes the sessions that a restarted process has left behind on ZooKeeper 3.4.
 *
 * A 3.4 server keeps a session that came through a live move for up to ten minutes (`protocol/timeouts.ts`). Many
 * programs do not close their session on SIGTERM, so the new process would wait that long for the old process's locks.
 */
import { z } from "zod";
import { waitFor } from "../../engine/wait";
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import { formatZxid } from "../../zookeeper/protocol/files/file-name";
import { closeSession } from "../../zookeeper/server/close-session";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { zxidParam } from "../../zookeeper/steps/definition/define-step";

/** Sessions in decimal, each with the process that held it before the cutover. */
export const oldSessionsParam = z.array(z.object({ session: zxidParam, pid: z.int().positive() })).readonly();

type OldSessions = z.output<typeof oldSessionsParam>;

interface CloseOptions {
  /** The host on which the processes ran. */
  readonly host: Host;
  readonly ensemble: Ensemble;
  /** How long to wait for a process to exit. The session of a process that still runs is left open. */
  readonly exitTimeoutMs: number;
  readonly log: (line: string) => void;
}

/** Safe to repeat. @throws MigrationError if no server of the ensemble accepts a connection */
export async function closeOldSessions(sessions: OldSessions, options: CloseOptions): Promise<void> {
  await Promise.all(sessions.map((session) => closeAfterExit(session, options)));
}

async function closeAfterExit(
  { session, pid }: OldSessions[number],
  { host, ensemble, exitTimeoutMs, log }: CloseOptions,
): Promise<void> {
  const hexId = formatZxid(BigInt.asUintN(64, BigInt(session)));
  const observeExit = async () => ({ done: await host.query(hasExited, { pid }), found: `pid ${pid}` });
  const exit = await waitFor(observeExit, { timeoutMs: exitTimeoutMs });
  if (!exit.done) {
    log(`session ${hexId} is left open, because its process ${pid} still runs`);
    return;
  }
  const wasOpen = await closeSession(ensemble, BigInt(session));
  if (wasOpen) log(`closed the old session ${hexId}`);
}

export const hasExited = defineScript<{ pid: number }>(__dirname, "has-exited.sh").returning(
  ({ stdout }) => stdout.trim() === "exited",
);
