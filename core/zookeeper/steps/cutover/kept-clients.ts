/**
 * Lists the clients that should reconnect after a finished move, because the move has kept their sessions.
 *
 * The list is rebuilt from two records in the journal:
 * - The _answers_. Before the cutover, the move has asked the servers several times for their connected sessions.
 * - The _survivors_. After the cutover, the relay has reported which sessions were still open. This record is missing if the move
 *   was resumed after its cutover, because the relay had ended with the earlier process.
 */
import type { Run } from "../../../engine/journal";
import { keepSessions } from "./keep-sessions";
import { buildKeptSessionFilter, listAnswersOfRun, type SessionsAnswer } from "./session-answers";
import { detachSessions } from "./timeout-steps";

export interface KeptClient {
  /** The session id, in decimal. */
  readonly session: string;
  /** The client's address before the cutover. Absent if its server denied `cons`. */
  readonly address?: string;
}

/** Consumers and their writers are left out, because they are restarted and have their own checks. */
export function listKeptClients(move: Run): KeptClient[] {
  // Only a move that keeps sessions has the step that detaches the relay from them.
  if (!detachSessions.isIn(move.plan)) return [];
  const answers = listAnswersOfRun(move);
  const survivors = detachSessions.findResult(move)?.sessions;
  const addressesBySession = new Map(answers.flatMap(({ connected = {} }) => Object.entries(connected)));

  const sessions = survivors
    ? selectConnectedSurvivors(answers, survivors)
    : inferSurvivors(answers, [...addressesBySession.keys()]);
  const clients = sessions.map((session) => ({ session, address: addressesBySession.get(session) }));
  return omitConsumersAndWriters(move, answers, clients);
}

/** Leaves out the survivors that had no client, as far as that is known, because nobody will reconnect to such a session. */
function selectConnectedSurvivors(
  answers: readonly SessionsAnswer[],
  survivors: readonly string[],
): readonly string[] {
  const connected = findLastConnectedSessions(answers);
  if (!connected) return survivors;
  const survivorSet = new Set(survivors);
  return connected.filter((session) => survivorSet.has(session));
}

/**
 * Without a record of the survivors, takes the connected sessions that the move had decided to keep.
 * @param everConnected the sessions that any answer lists as connected
 */
function inferSurvivors(answers: readonly SessionsAnswer[], everConnected: readonly string[]): string[] {
  const connected = findLastConnectedSessions(answers) ?? everConnected;
  const isKept = buildKeptSessionFilter(answers);
  return connected.filter((session) => isKept(BigInt(session)));
}

/** Returns the connected sessions of the last query that all servers answered, or undefined if there was no such query. */
function findLastConnectedSessions(answers: readonly SessionsAnswer[]): string[] | undefined {
  const completeAnswer = answers.findLast(({ silent: silentServers }) => silentServers?.length === 0);
  if (!completeAnswer?.connected) return undefined;
  return Object.keys(completeAnswer.connected);
}

function omitConsumersAndWriters(
  move: Run,
  answers: readonly SessionsAnswer[],
  clients: readonly KeptClient[],
): KeptClient[] {
  const consumerSessions = answers.flatMap(({ ofConsumers = [] }) => ofConsumers);
  const consumerSessionIds = new Set(consumerSessions.map(({ session }) => session));
  const writerAddresses = keepSessions.findParams(move.plan)?.writerAddresses ?? [];
  const isWriter = ({ address }: KeptClient) => address !== undefined && writerAddresses.includes(address);
  return clients.filter((client) => !consumerSessionIds.has(client.session) && !isWriter(client));
}
