/**
 * The first part of a live move's commit (`commit.ts`): ends, on the destination, the sessions that `keep-sessions.ts` has not
 * chosen to keep. The relay, which has replayed the transactions of `from` there, submits the transactions that close them.
 */
import { askEach, selectConfirmed } from "../../../engine/ask";
import { MigrationError } from "../../../engine/errors";
import { findReachable } from "../../../host/reachable";
import { formatZxid } from "../../protocol/files/file-name";
import { isProcessUp } from "../../protocol/srvr";
import type { Ensemble, EnsemblePair } from "../../server/ensemble";
import { isPortClosed } from "../../server/port-rule";
import type { StepContextFor } from "../definition/define-step";
import { cutover } from "./cutover";
import {
  endRelay,
  ensureRelay,
  getRunningRelay,
  retireRelayAfterCutover,
  type relayParams,
} from "./running-relay";
import { buildKeptSessionFilter, listEarlierAnswers } from "./session-answers";

/** How long the sessions may take to end before the destination's hosts are probed. */
const PROBE_AFTER_MS = 1_000;

type Context = StepContextFor<typeof relayParams, EnsemblePair>;

/**
 * Ends the sessions that are not kept, so that restarted consumers do not wait for their own ephemerals. `from` never
 * logged these transactions, so they must not be written before the commit: an aborted cutover could not take them
 * back.
 * @returns the destination's last zxid afterwards, or undefined if the sessions were left as they are
 */
export async function endSessions(context: Context): Promise<string | undefined> {
  const { runtime, to, log } = context;
  if (await mayClientsUseSessions(context)) return undefined;
  try {
    const relay = await ensureRelay(context);
    const isKept = buildKeptSessionFilter(listEarlierAnswers(context));
    const ended = await failEarlyIfUnreachable(to, relay.endSessions(isKept));
    log(
      `${context.result(cutover).transactions} transactions replicated and verified; ${ended.sessions} sessions ended as planned`,
    );
    for (const id of ended.brokers)
      log(
        `session ${formatZxid(id)} is ended: its Kafka broker registered during the move, and registers again`,
      );
    await retireRelayAfterCutover(runtime, relay);
    return ended.zxid.toString();
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    // The destination has all the data, and keeping it closed would only lengthen the outage.
    await endRelay(runtime);
    log(`the old sessions were not ended, and are left to expire: ${error.text}`);
    return undefined;
  }
}

/**
 * Whether an interrupted commit may already have opened a server. It has then dealt with the sessions, and clients may be
 * using the kept ones. A new relay would take those sessions away from their clients.
 */
async function mayClientsUseSessions({ runtime, to }: Context): Promise<boolean> {
  // Only a resumed commit lacks a relay.
  if (getRunningRelay(runtime)) return false;
  return !(await isQuorumStillClosed(to));
}

/**
 * Settles as the relay's work does, with one exception: if the work is still pending after `PROBE_AFTER_MS`, and most hosts
 * of `to` are unreachable, fails at once. The relay itself would wait a minute for a leader, which is worth it only during
 * an election.
 */
function failEarlyIfUnreachable<Result>(to: Ensemble, work: Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const probeTimer = setTimeout(() => void requireReachableQuorum(to).catch(reject), PROBE_AFTER_MS);
    work.finally(() => clearTimeout(probeTimer)).then(resolve, reject);
  });
}

async function requireReachableQuorum(to: Ensemble): Promise<void> {
  const reachable = await findReachable(to.servers.map(({ host }) => host));
  if (to.includesQuorum(to.selectServers([...reachable]).servers)) return;
  throw new MigrationError(
    "destination-unreachable",
    `most hosts of the ${to.side} are unreachable. Check SSH access to them.`,
  );
}

/** Whether a quorum runs behind its firewall rule, and no server is seen to be open. */
async function isQuorumStillClosed(ensemble: Ensemble): Promise<boolean> {
  const running = (await ensemble.status({ quick: true })).filter(isProcessUp).map(({ server }) => server);
  const answers = await askEach(running, ({ endpoint }) => isPortClosed(endpoint));
  const seenClosed = selectConfirmed(answers);
  const seenOpen = selectConfirmed(answers, (isClosed) => !isClosed);
  return ensemble.includesQuorum(seenClosed) && seenOpen.length === 0;
}
