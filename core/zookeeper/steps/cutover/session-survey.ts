/**
 * Finds out which sessions `from` has, and which of them belong to consumers. `keep-sessions.ts` runs this survey three times
 * before a live cutover, and decides from it which sessions survive.
 *
 * A survey has three sources:
 * 1. `cons` on every server lists the connected sessions.
 * 2. A consumer that will open a new session is asked for its old sessions, if its driver can do that.
 * 3. The consumers' hosts are scanned, to match the connections in `cons` with the sockets of the consumers' processes.
 *
 * When in doubt, a session does not count as a consumer's, and so is not ended. The consumer then waits for one session timeout,
 * whereas ending the session of another client would cost that client its locks.
 */
import { MigrationError } from "../../../engine/errors";
import { getOppositeSide } from "../../../engine/operation";
import { HostSilent, SilenceWatch } from "../../../engine/silence-watch";
import { isLoopback } from "../../../host/addresses";
import type { ConsumerHost } from "../../observation/consumer-clients";
import type { Ensemble } from "../../server/ensemble";
import type { StepContext } from "../definition/define-step";
import { giveUpSilentHost } from "../definition/runtime";
import {
  findConsumerSessions,
  listQueriedHosts,
  listSessions,
  type ConsumerSession,
  type SessionConnection,
} from "./connected-sessions";
import { listEarlierAnswers, type QueryTime, type SessionsAnswer } from "./session-answers";

export interface SessionQuery extends Pick<StepContext<unknown>, "runtime" | "log" | "resultIfAny"> {
  readonly from: Ensemble;
  readonly time: QueryTime;
  /** Whether the old hosts forward their client port. @default false */
  readonly hasForwardedClients?: boolean;
  /** The addresses that consumers and their writers were found to connect from. */
  readonly consumerAddresses: readonly string[];
  /** The names of the consumers that keep running through the cutover. */
  readonly forwardedConsumers: readonly string[];
  /** The hosts of the consumers that open a new session after the cutover, instead of resuming their old session. */
  readonly newSessionHosts: readonly ConsumerHost[];
}

export interface SessionSurvey {
  readonly connections: readonly SessionConnection[];
  /** The names of the servers that did not answer `cons`. */
  readonly silentServers: string[];
  /** The connected sessions that belong to a consumer's process. */
  readonly consumerSessions: ConsumerSession[];
  /** Those of `consumerSessions` that their consumer resumes after the cutover. */
  readonly resumedSessions: ConsumerSession[];
  /** The ids of the sessions that their consumer replaces with a new session, from sources 2 and 3. */
  readonly abandonedSessionIds: string[];
  /** Whether a consumer that opens a new session could not name its old sessions. */
  readonly hasUnreportedSessions: boolean;
}

export async function surveySessions(query: SessionQuery): Promise<SessionSurvey> {
  const { from, newSessionHosts } = query;
  const [{ connections, silent }, reports] = await Promise.all([
    listSessions(from),
    askConsumersForSessions(query),
  ]);
  // Paused writers wait for the last query, and a scan of the hosts would add nothing to what their consumers have reported.
  const reportCount = reports.filter((sessionIds) => sessionIds !== undefined).length;
  const needsNoScan =
    query.time === "before the fence" && reportCount >= listQueriedHosts(query.runtime).length;
  const consumerSessions = needsNoScan ? [] : await matchSessionsToConsumers(query, connections);

  const isAbandoned = ({ consumer }: ConsumerSession) =>
    newSessionHosts.some((host) => host.consumer === consumer);
  const reportedIds = reports.flatMap((sessionIds) => sessionIds ?? []);
  const matchedIds = consumerSessions.filter(isAbandoned).map(({ session }) => session);
  return {
    connections,
    silentServers: silent,
    consumerSessions,
    resumedSessions: consumerSessions.filter((session) => !isAbandoned(session)),
    abandonedSessionIds: [...new Set([...reportedIds, ...matchedIds])],
    hasUnreportedSessions: reports.includes(undefined),
  };
}

/** Paused writers wait for the last query, so that one gives up a minority of their hosts if they are silent. */
function askConsumersForSessions(query: SessionQuery): Promise<(string[] | undefined)[]> {
  const { runtime, time, newSessionHosts, hasForwardedClients } = query;
  const watch = new SilenceWatch<ConsumerHost>({
    canDoWithout: (hosts) =>
      time === "before the fence" &&
      hasForwardedClients === true &&
      hosts.length <= newSessionHosts.length / 2 &&
      hosts.every(({ hasWriters }) => hasWriters),
  });
  const askUnlessSilent = async (consumerHost: ConsumerHost) => {
    try {
      return await watch.run(consumerHost, () => askConsumerForSessions(query, consumerHost));
    } catch (error) {
      if (!(error instanceof HostSilent)) throw error;
      query.log(`${error.host}: ${error.reason}, so the move goes on without it`);
      giveUpSilentHost(runtime, error);
      return undefined;
    }
  };
  return Promise.all(newSessionHosts.map(askUnlessSilent));
}

/** @returns the ids of the consumer's sessions, or undefined if the consumer cannot tell */
async function askConsumerForSessions(
  { runtime, from, time, forwardedConsumers, log }: SessionQuery,
  { consumer, host, listSessions: listOwnSessions }: ConsumerHost,
): Promise<string[] | undefined> {
  const to = runtime.ensemble(getOppositeSide(from.side));
  try {
    const sessionIds = await listOwnSessions?.(runtime, { from, to });
    return sessionIds?.map(String);
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    // By the last query, a consumer that is not forwarded may have been stopped on purpose.
    const mayBeStopped = time === "before the fence" && !forwardedConsumers.includes(consumer);
    if (!mayBeStopped) log(`${host}: ${consumer} did not report its sessions: ${error.text}`);
    return undefined;
  }
}

/** Finds which of the connected sessions belong to a consumer's process. */
async function matchSessionsToConsumers(
  query: SessionQuery,
  connections: readonly SessionConnection[],
): Promise<ConsumerSession[]> {
  const { runtime, from, time, log } = query;
  const earlierAnswers = listEarlierAnswers(query);
  if (connections.length === 0) return [];
  // A scan takes a round trip and a walk through /proc. Paused writers wait for the last query, so that query scans only if
  // there may be something new to find.
  if (time === "before the fence" && !mayHaveNewConsumerSession(query, connections, earlierAnswers))
    return [];

  const matches = await findConsumerSessions(runtime, { ensemble: from, log }, connections);
  if (time === "before replication") return matches;
  // By the time of a later query, a consumer may be stopped. Another program would then be the only client on that host, and
  // would be mistaken for the consumer. So only the programs that an earlier query has found are accepted.
  return selectKnownPrograms(matches, earlierAnswers);
}

/** Whether a session that no earlier query has seen comes from an address that a consumer may use. */
function mayHaveNewConsumerSession(
  { consumerAddresses }: SessionQuery,
  connections: readonly SessionConnection[],
  earlierAnswers: readonly SessionsAnswer[],
): boolean {
  const isNew = (session: string) =>
    earlierAnswers.every(({ connected }) => connected?.[session] === undefined);
  const mayBeConsumer = (address: string) => consumerAddresses.includes(address) || isLoopback(address);
  return connections.some(({ session, peer }) => isNew(session) && mayBeConsumer(peer.address));
}

/** Selects the sessions whose program an earlier query has attributed to the same consumer. */
function selectKnownPrograms(
  sessions: readonly ConsumerSession[],
  earlierAnswers: readonly SessionsAnswer[],
): ConsumerSession[] {
  const earlierSessions = earlierAnswers.flatMap(({ ofConsumers = [] }) => ofConsumers);
  const isKnown = ({ consumer, program }: ConsumerSession) =>
    earlierSessions.some((earlier) => earlier.consumer === consumer && earlier.program === program);
  return sessions.filter(isKnown);
}
