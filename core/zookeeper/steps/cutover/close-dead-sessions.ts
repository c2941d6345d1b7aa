/**
 * Expires sessions in the place of a leader before 3.5, which keeps a session that came through a live move for up to ten minutes
 * (`protocol/timeouts.ts`). The locks of a client that has not come back would stay that long.
 *
 * The rule is ZooKeeper's own: a session ends once no server has had its connection for the whole of its timeout. Only sessions with
 * ephemerals are watched, since nobody waits for any other.
 */
import { z } from "zod";
import { ask } from "../../../engine/ask";
import { MigrationError } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { formatZxid } from "../../protocol/files/file-name";
import type { FourLetterWord } from "../../protocol/four-letter-words";
import { hasLeader } from "../../protocol/srvr";
import { RELAYED_SESSION_EXTENSION_MS } from "../../protocol/timeouts";
import { closeSession } from "../../server/close-session";
import type { Ensemble } from "../../server/ensemble";
import { createAlwaysApplyObserver, defineEnsembleStep, zxidParam } from "../definition/define-step";
import { listSessions } from "./connected-sessions";
import { keepSessions } from "./keep-sessions";
import { detachSessions } from "./timeout-steps";

const POLL_INTERVAL_MS = 1_000;
/** Longer timeouts are not waited for, because the operation holds the lock meanwhile. */
const MAX_AWAITED_TIMEOUT_MS = RELAYED_SESSION_EXTENSION_MS;
const GRACE_MS = 30_000;

const params = z.object({
  /** The clients' own timeouts, by session in decimal. Absent if the move was resumed after its cutover. */
  timeoutsMs: z.record(zxidParam, z.int()).optional(),
});

type Timeouts = z.output<typeof params>["timeoutsMs"];

/**
 * @param move a finished move to `ensemble`
 * @returns undefined unless the move has kept sessions on an ensemble before 3.5
 */
export function closeDeadSessionsStep(move: Run, ensemble: Ensemble): Step | undefined {
  if (!keepSessions.findParams(move.plan)?.leavesDeadSessionsOpen) return undefined;
  return closeDeadSessions.step(
    { ensemble },
    { params: { timeoutsMs: detachSessions.findResult(move)?.timeoutsMs } },
  );
}

/** Never fails because of the servers: the move is complete, and the sessions expire in the end. */
export const closeDeadSessions = defineEnsembleStep({
  kind: "zk.closeDeadSessions",
  id: "close dead sessions",
  role: "cleanup",
  params,
  result: z.object({ closed: z.int() }),
  describe: () => ({ action: "close the sessions whose clients do not reconnect within their own timeout" }),
  observe: createAlwaysApplyObserver("closed", "not closed yet"),
  async apply({ ensemble, params: { timeoutsMs }, log }) {
    const closed = await ask(closeUnconnectedSessions(ensemble, timeoutsMs, log));
    if (closed.state === "known") return { closed: closed.value };
    log(`warning: a client that has not reconnected may keep its locks for ten minutes: ${closed.reason}`);
    return { closed: 0 };
  },
});

/**
 * @param timeoutsMs without them, every session gets the longest timeout that the servers grant
 * @returns the number of sessions that were closed
 * @throws MigrationError if the servers do not show their sessions
 */
export async function closeUnconnectedSessions(
  ensemble: Ensemble,
  timeoutsMs: Timeouts,
  log: (line: string) => void,
): Promise<number> {
  const watched = await listWatchedSessions(ensemble, timeoutsMs);
  let closedCount = 0;
  let observedSince = performance.now();

  async function poll() {
    const observedAt = performance.now();
    const { connections, silent } = await listSessions(ensemble);
    for (const { session } of connections) watched.delete(session);
    // A client may be on a server that does not answer, and gets its whole timeout again after an election.
    if (silent.length > 0) observedSince = performance.now();
    for (const [session, timeoutMs] of watched) {
      if (observedAt - observedSince < timeoutMs) continue;
      watched.delete(session);
      if (!(await closeSession(ensemble, BigInt(session)))) continue;
      closedCount++;
      const hexId = formatZxid(BigInt.asUintN(64, BigInt(session)));
      log(`closed the session ${hexId}, whose client has not reconnected within ${timeoutMs / 1000} s`);
    }
    return { done: watched.size === 0, found: silent.join(", ") };
  }

  if (watched.size === 0) return 0;
  const longestMs = watched.values().reduce((longest, timeoutMs) => Math.max(longest, timeoutMs));
  const { done, found } = await waitFor(poll, { timeoutMs: longestMs + GRACE_MS, everyMs: POLL_INTERVAL_MS });
  if (!done) throw createSessionsUnknownError(found || "a server", "cons");
  return closedCount;
}

/** @returns the timeout of each session that has ephemerals, by session in decimal */
async function listWatchedSessions(ensemble: Ensemble, timeoutsMs: Timeouts): Promise<Map<string, number>> {
  // The last section of `dump` has a line such as `0x1000a0b0c0d0001:` for each session, and then its ephemerals.
  const [, ephemerals = ""] = (await askServingServer(ensemble, "dump")).split("Sessions with Ephemerals");
  const owners = [...ephemerals.matchAll(/^(0x[\da-f]+):$/gm)].map(([, id = ""]) =>
    BigInt.asIntN(64, BigInt(id)),
  );
  const longestMs = timeoutsMs || owners.length === 0 ? undefined : await readMaxSessionTimeoutMs(ensemble);

  const watched = new Map<string, number>();
  for (const session of owners.map(String)) {
    // A session without a recorded timeout was opened after the cutover, and expires as usual.
    const timeoutMs = timeoutsMs?.[session] ?? longestMs;
    if (timeoutMs !== undefined && timeoutMs <= MAX_AWAITED_TIMEOUT_MS) watched.set(session, timeoutMs);
  }
  return watched;
}

async function readMaxSessionTimeoutMs(ensemble: Ensemble): Promise<number> {
  const [, timeoutMs] = /^maxSessionTimeout=(\d+)$/m.exec(await askServingServer(ensemble, "conf")) ?? [];
  if (timeoutMs === undefined) throw createSessionsUnknownError(`the ${ensemble.side}`, "conf");
  return Number(timeoutMs);
}

async function askServingServer(ensemble: Ensemble, word: FourLetterWord): Promise<string> {
  const serving = (await ensemble.status({ quick: true })).filter(hasLeader);
  for (const { server } of serving) {
    const answer = await server.sendFourLetterWord(word);
    if (answer.kind === "answered") return answer.text;
  }
  throw createSessionsUnknownError(`the ${ensemble.side}`, word);
}

function createSessionsUnknownError(subject: string, word: FourLetterWord): MigrationError {
  return new MigrationError(
    "dead-sessions-unknown",
    `${subject} does not answer ${word} (4lw.commands.whitelist). To release such locks earlier, restart the leader.`,
  );
}
