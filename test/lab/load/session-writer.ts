/**
 * A client that keeps writing on one session, one znode after the other. A write that was not acknowledged counts as
 * not written.
 *
 * The session has its own process, which starts no child processes. The C client's sockets are not closed on exec, so a
 * child would keep a lost connection open. At every change of server, the client would then get the events of the lost
 * connection instead of the new one, for a third of the session's timeout.
 */
import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { openNativeSession, ZkFailure, type ZooKeeperSession } from "../zookeeper-session";

const SESSION_TIMEOUT_MS = 10_000;

/** The outcome of a session writer's run. */
export interface SessionWriteResult {
  readonly acknowledged: number;
  /** The acknowledged znodes that the writer has not deleted, for a check that does not use the writer's own session. */
  readonly written: { readonly parent: string; readonly names: readonly string[] };
  /** Znodes that were acknowledged but are not there at the end. */
  readonly missing: readonly string[];
  readonly longestGapMs: number;
  /** Why the session did not survive from the first write to the last, or empty if it did. */
  readonly lost: string;
}

export class SessionWriter {
  private constructor(private readonly child: ChildProcess) {}

  /**
   * Starts to write, and waits for the first acknowledged write.
   * @param options `keep`: how many of the newest znodes to retain (default: all); older znodes are deleted. `inOrder`:
   * try the servers in the given order instead of randomly. `pauseMs`: between two writes (default: 10)
   */
  static async start(
    connectString: string,
    {
      keep = Infinity,
      inOrder = false,
      pauseMs = 10,
    }: { readonly keep?: number; readonly inOrder?: boolean; readonly pauseMs?: number } = {},
  ): Promise<SessionWriter> {
    const child = fork(__filename, [connectString, String(keep), String(inOrder), String(pauseMs)], {
      execArgv: ["--import", "tsx"],
    });
    await receiveMessage(child);
    return new SessionWriter(child);
  }

  /** The znode below which this writer creates its znodes. */
  get parent(): string {
    return getWritesPath(this.child.pid);
  }

  /** Stops the writer after its next acknowledged write, when it is known to be connected and can verify its znodes. */
  async end(): Promise<SessionWriteResult> {
    const { connected, exitCode, signalCode } = this.child;
    if (!connected) {
      const lost = `the writer's process has ended (${signalCode ?? `exit code ${exitCode}`})`;
      return {
        acknowledged: 0,
        written: { parent: this.parent, names: [] },
        missing: [],
        longestGapMs: 0,
        lost,
      };
    }
    this.child.send("end");
    return (await receiveMessage(this.child)) as SessionWriteResult;
  }
}

/** @throws Error if the process ends without an answer */
async function receiveMessage(child: ChildProcess): Promise<unknown> {
  const gone = new AbortController();
  const { signal } = gone;
  const ended = once(child, "exit", { signal }).then(([code]) => {
    throw new Error(`the writer ended with exit code ${code}`);
  });
  ended.catch(() => undefined);
  try {
    const [answer] = await Promise.race([once(child, "message", { signal }), ended]);
    return answer;
  } finally {
    gone.abort();
  }
}

/** The paths include the pid, because an earlier writer may have used the same ensemble. */
const getWritesPath = (pid: number | undefined) => `/writes-${pid}`;
const WRITES_PATH = getWritesPath(process.pid);
const EPHEMERAL_PATH = `/held-${process.pid}`;

async function writeUntilStopped(
  session: ZooKeeperSession,
  { keep, pauseMs }: { readonly keep: number; readonly pauseMs: number },
  notifyParent: (message: SessionWriteResult | "writing") => void,
) {
  await session.create(EPHEMERAL_PATH, "", "ephemeral");
  await session.create(WRITES_PATH, "");
  let isStopRequested = false;
  process.once("message", () => (isStopRequested = true));
  /** Znodes that were acknowledged and not removed. */
  const kept: string[] = [];
  let acknowledged = 0;
  let longestGapMs = 0;
  let last = Date.now();
  const updateLongestGap = () => {
    longestGapMs = Math.max(longestGapMs, Date.now() - last);
    last = Date.now();
  };
  for (let id = 0; !session.isOver; id++) {
    const isLast = isStopRequested;
    if (await awaitWriteAcknowledged(session.create(`${WRITES_PATH}/w${id}`, `w${id}`))) {
      updateLongestGap();
      kept.push(`w${id}`);
      if (++acknowledged === 1) notifyParent("writing");
      if (isLast) break;
    }
    // Delete the oldest znode, and stop tracking it even if the delete is not acknowledged, since it may be gone.
    if (kept.length > keep) await awaitWriteAcknowledged(session.remove(`${WRITES_PATH}/${kept.shift()}`));
    await sleep(pauseMs);
  }
  updateLongestGap();
  const { missing, lost } = await verifyWrites(session, kept);
  notifyParent({ acknowledged, written: { parent: WRITES_PATH, names: kept }, missing, longestGapMs, lost });
  await session.close();
  process.disconnect?.();
}

async function awaitWriteAcknowledged(write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (error instanceof ZkFailure) return false;
    throw error;
  }
}

/**
 * Checks that the acknowledged znodes exist, and that the session survived, as shown by the ephemeral znode created at
 * the start.
 */
async function verifyWrites(session: ZooKeeperSession, kept: readonly string[]) {
  if (session.isOver) return { missing: [], lost: "the session has expired" };
  await session.sync("/");
  const existing = new Set(await session.children(WRITES_PATH));
  const { ephemeral } = await session.get(EPHEMERAL_PATH);
  return {
    missing: kept.filter((name) => !existing.has(name)),
    lost: ephemeral ? "" : `${EPHEMERAL_PATH} is not ephemeral`,
  };
}

if (require.main === module) {
  const [connectString = "", keep, inOrder, pauseMs] = process.argv.slice(2);
  // Exit once the parent process has died or has received the result.
  process.once("disconnect", () => process.exit());
  void openNativeSession(connectString, {
    timeoutMs: SESSION_TIMEOUT_MS,
    inOrder: inOrder === "true",
  }).then((session) =>
    writeUntilStopped(session, { keep: Number(keep), pauseMs: Number(pauseMs) }, (message) =>
      process.send?.(message),
    ),
  );
}
