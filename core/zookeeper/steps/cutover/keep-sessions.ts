/**
 * The step that decides which sessions survive a live cutover. It only records the decision, and the commit ends the
 * other sessions.
 *
 * | session of                                                 | old hosts forward | no forwarding                          |
 * | ---------------------------------------------------------- | ----------------- | -------------------------------------- |
 * | a consumer that opens a new session after the cutover      | ended             | ended                                  |
 * | a writer (a program that the user has paused for the move) | kept              | ended                                  |
 * | any other connected client                                 | kept              | kept, since it may know both ensembles |
 * | a client that is not connected                             | kept              | ended                                  |
 *
 * The sessions in the first row are ended because the consumer would otherwise wait for the ephemerals of its old session.
 *
 * Clients come and go, so the step queries `from` three times while it still serves: before replication begins, before
 * the consumers' writers are paused, and just before the freeze. Each query stores an _answer_. A session survives if
 * some answer keeps it and no answer lists it under `ended` (`session-answers.ts`).
 *
 * A destination before 3.5 needs one more precaution, because it leaves the session of a client that has exited open
 * for minutes. So the answer also lists the kept sessions of consumers, and the step that later restarts a consumer
 * closes them (`consumers/steps/old-sessions.ts`).
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import type { ConsumerHost } from "../../observation/consumer-clients";
import type { Server } from "../../server/ensemble";
import { hasContainerSupport, type EnsembleTraits } from "../../server/ensemble-settings";
import {
  createAlwaysApplyObserver,
  defineServerStep,
  nameParam,
  type StepContextFor,
} from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { listQueriedHosts } from "./connected-sessions";
import {
  answerSchema,
  QUERY_STEP_KIND,
  queryTimeParam,
  toQueryStepId,
  type QueryTime,
  type SessionsAnswer,
} from "./session-answers";
import { surveySessions, type SessionSurvey } from "./session-survey";

const ACTION_BY_QUERY_TIME: Readonly<Record<QueryTime, string>> = {
  "before replication": "list the sessions to keep: all clients that are not consumers",
  "before the pause": "list the sessions opened during replication",
  "before the fence": "list newly opened sessions",
};

/** Existing journals fix these names, so {@link querySessions} gives two of them better ones. */
const paramsSchema = z.object({
  /** Which of the three queries this is. */
  asked: queryTimeParam,
  /** The addresses that consumers and their writers were found to connect from. They are only compared, never connected to. */
  consumerAddresses: z.array(z.string()).readonly(),
  /** The declared addresses of the writers. */
  writerAddresses: z.array(z.string()).readonly().optional(),
  /**
   * The names of the consumers that keep running through the cutover. With forwarding, other consumers may still be
   * restarted.
   */
  forwardedConsumers: z.array(nameParam).readonly().optional(),
  /** Set if the old hosts forward their client port. It selects the column of the table above. */
  hasForwardedClients: z.literal(true).optional(),
  /** Set if the destination is older than 3.5, and so leaves dead sessions open. */
  lingers: z.literal(true).optional(),
});

type Context = StepContextFor<typeof paramsSchema, { server: Server }>;

export function listSessionsToKeepStep(move: MoveArgs, { donor }: MoveFacts, time: QueryTime): Step {
  const {
    from,
    to,
    consumerAddresses = [],
    writerAddresses,
    forwardedConsumers = [],
    hasForwardedClients,
  } = move;
  const params = {
    asked: time,
    consumerAddresses,
    writerAddresses,
    forwardedConsumers: forwardedConsumers.length > 0 ? forwardedConsumers : undefined,
    hasForwardedClients,
    lingers: mayLeaveDeadSessionsOpen(to) || undefined,
  };
  return keepSessions.step({ server: from.server(donor) }, { id: toQueryStepId(time), params });
}

export const keepSessions = defineServerStep({
  kind: QUERY_STEP_KIND,
  role: "prepare",
  params: paramsSchema,
  result: answerSchema,
  describe: ({ params }) => ({ action: ACTION_BY_QUERY_TIME[params.asked] }),
  observe: createAlwaysApplyObserver("found", "not listed yet"),
  apply: querySessions,
});

async function querySessions(context: Context): Promise<SessionsAnswer> {
  const { runtime, server, params, log, resultIfAny } = context;
  const { asked: time, consumerAddresses, forwardedConsumers = [] } = params;
  const consumerHosts = listQueriedHosts(runtime);
  const newSessionHosts = consumerHosts.filter((host) => opensNewSession(host, forwardedConsumers));
  const situation: Situation = {
    isForwarded: params.hasForwardedClients === true,
    leavesDeadSessionsOpen: params.lingers === true,
    hasNewSessionConsumers: newSessionHosts.length > 0,
    hasResumingConsumers: consumerHosts.some((host) => !newSessionHosts.includes(host)),
  };

  // The paused writers wait for the last query, so it is skipped if possible.
  if (time === "before the fence" && !canQueryMatter(situation)) return { ...KEEP_ALL, ended: [] };

  const survey = await surveySessions({
    runtime,
    log,
    resultIfAny,
    from: server.ensemble,
    time,
    consumerAddresses,
    forwardedConsumers,
    newSessionHosts,
  });
  if (situation.isForwarded) return decideWithForwarding(context, survey, situation);
  return decideWithoutForwarding(context, survey);
}

interface Situation {
  /** Whether the old hosts forward their client port. */
  readonly isForwarded: boolean;
  /** See {@link mayLeaveDeadSessionsOpen}. */
  readonly leavesDeadSessionsOpen: boolean;
  /** Whether any consumer opens a new session after the cutover. */
  readonly hasNewSessionConsumers: boolean;
  /** Whether any consumer resumes its old session after the cutover. */
  readonly hasResumingConsumers: boolean;
}

/** An answer keeps the sessions in its list `kept`. Without that list, it keeps all sessions. */
const KEEP_ALL: Pick<SessionsAnswer, "kept"> = {};

/** Whether the consumer opens a new session after the cutover, instead of resuming its old session. */
function opensNewSession(consumerHost: ConsumerHost, forwardedConsumers: readonly string[]): boolean {
  // A driver provides `listSessions` only for a program that never resumes a session, such as ClickHouse.
  const neverResumesSession = consumerHost.listSessions !== undefined;
  return neverResumesSession || !forwardedConsumers.includes(consumerHost.consumer);
}

/** Whether a query could find a session that needs any treatment other than being kept. */
function canQueryMatter({ isForwarded, leavesDeadSessionsOpen, hasNewSessionConsumers }: Situation): boolean {
  // Without forwarding, a session is kept only if a query has found it.
  if (!isForwarded) return true;
  // The query would find the consumers' sessions, either to end them or to have them closed later.
  return hasNewSessionConsumers || leavesDeadSessionsOpen;
}

/** The middle column of the table. */
function decideWithForwarding({ log }: Context, survey: SessionSurvey, situation: Situation): SessionsAnswer {
  if (needsConsToFindConsumers(survey, situation))
    logSilentServers(log, survey, "the consumers' old sessions there are left to expire");

  const answer = { ...buildCommonAnswer(survey), ...KEEP_ALL };
  if (!situation.leavesDeadSessionsOpen) return answer;
  return { ...answer, closedOnRestart: survey.resumedSessions };
}

/**
 * Some consumers report their own sessions. The sessions of the others are found with the four-letter word `cons`,
 * which a server may refuse. That refusal is worth a log line only if such a session is to be ended, or closed later.
 */
function needsConsToFindConsumers(survey: SessionSurvey, situation: Situation): boolean {
  const closesSessionsLater = situation.leavesDeadSessionsOpen && situation.hasResumingConsumers;
  return survey.hasUnreportedSessions || closesSessionsLater;
}

/** The right column of the table. `kept` includes the connected consumers, but their sessions are also in `ended`, which wins. */
function decideWithoutForwarding({ params, log }: Context, survey: SessionSurvey): SessionsAnswer {
  logSilentServers(log, survey, "no further sessions of its clients are kept");
  const nonWriters = survey.connections.filter(({ peer }) => !params.writerAddresses?.includes(peer.address));
  return { ...buildCommonAnswer(survey), kept: nonWriters.map(({ session }) => session) };
}

function buildCommonAnswer(survey: SessionSurvey): SessionsAnswer {
  return {
    connected: Object.fromEntries(survey.connections.map(({ session, peer }) => [session, peer.address])),
    silent: survey.silentServers,
    ofConsumers: survey.consumerSessions,
    // The first row of the table.
    ended: survey.abandonedSessionIds,
  };
}

function logSilentServers(log: Context["log"], { silentServers }: SessionSurvey, consequence: string): void {
  if (silentServers.length > 0) log(`${silentServers.join(", ")}: no answer to cons, so ${consequence}`);
}

/**
 * Whether this ensemble leaves the session of a dead client open too long after a live move. During replication the
 * sessions get an extended timeout. The cutover restores the timeout, but before 3.5 `SessionTrackerImpl.touchSession`
 * never moves a deadline closer.
 */
export function mayLeaveDeadSessionsOpen(ensemble: Pick<EnsembleTraits, "version">): boolean {
  // Containers came with 3.5 too. An unknown version counts as older.
  return !hasContainerSupport(ensemble);
}
