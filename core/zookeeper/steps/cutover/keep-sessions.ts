/**
 * The step that decides which sessions survive a live cutover. It only records the decision, and `end-sessions.ts` carries it
 * out. Clients come and go, so the step runs three times while `from` still serves. `session-answers.ts` combines the answers.
 *
 * | session of                                                 | old hosts forward | no forwarding                           |
 * | ---------------------------------------------------------- | ----------------- | --------------------------------------- |
 * | a consumer that opens a new session after the cutover      | ended             | ended                                   |
 * | a writer (a program that the user has paused for the move) | kept              | not kept                                |
 * | any other connected client                                 | kept              | kept, since it may know both ensembles  |
 * | a client that is not connected                             | kept              | not kept                                |
 *
 * The sessions in the first row are ended because the consumer would otherwise wait for the ephemerals of its old session.
 *
 * A destination before 3.5 needs one more precaution. It leaves the session of a client that has exited open for minutes. So the
 * step also lists the kept sessions of consumers, and the step that later restarts a consumer closes them
 * (`consumers/steps/old-sessions.ts`).
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import type { ConsumerHost } from "../../observation/client-processes";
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

const paramsSchema = z.object({
  /** Which of the three queries this is. */
  asked: queryTimeParam,
  /** The addresses that consumers and their writers were found to connect from. They are only compared, never connected to. */
  consumerAddresses: z.array(z.string()).readonly(),
  /** The declared addresses of the writers. */
  writerAddresses: z.array(z.string()).readonly().optional(),
  /** The names of the consumers that keep running through the cutover. */
  forwardedConsumers: z.array(nameParam).readonly().optional(),
  /** Set if the old hosts forward their client port. It selects the column of the table above. */
  hasForwardedClients: z.literal(true).optional(),
  /** Set if {@link mayLeaveDeadSessionsOpen} holds for the destination. */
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

/**
 * Whether this ensemble leaves the session of a dead client open too long after a live move. During replication the sessions get
 * an extended timeout. The cutover restores the timeout, but before 3.5 `SessionTrackerImpl.touchSession` never moves a deadline
 * closer.
 */
export function mayLeaveDeadSessionsOpen(ensemble: Pick<EnsembleTraits, "version">): boolean {
  // Containers came with 3.5 too. An unknown version counts as older.
  return !hasContainerSupport(ensemble);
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

  // Paused writers wait for the last query. If every session is kept anyway, that query is skipped, and ends no session.
  const keepsEverySession = params.hasForwardedClients && !params.lingers && newSessionHosts.length === 0;
  if (time === "before the fence" && keepsEverySession) return { ended: [] };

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
  if (!params.hasForwardedClients) return decideWithoutForwarding(context, survey);
  const hasResumingConsumers = newSessionHosts.length < consumerHosts.length;
  return decideWithForwarding(context, survey, { hasResumingConsumers });
}

/** Whether the consumer opens a new session after the cutover, instead of resuming its old session. */
function opensNewSession(consumerHost: ConsumerHost, forwardedConsumers: readonly string[]): boolean {
  // A driver provides `listSessions` only for a program that never resumes a session, such as ClickHouse.
  const neverResumesSession = consumerHost.listSessions !== undefined;
  return neverResumesSession || !forwardedConsumers.includes(consumerHost.consumer);
}

/** Lists the sessions to keep: those of the connected clients, except the writers. */
function decideWithoutForwarding({ params, log }: Context, survey: SessionSurvey): SessionsAnswer {
  logSilentServers(log, survey, "no further sessions of its clients are kept");
  const nonWriters = survey.connections.filter(({ peer }) => !params.writerAddresses?.includes(peer.address));
  return { ...buildCommonAnswer(survey), kept: nonWriters.map(({ session }) => session) };
}

/** Returns an answer without the list `kept`, which means that every session is kept unless it is ended. */
function decideWithForwarding(
  { params, log }: Context,
  survey: SessionSurvey,
  { hasResumingConsumers }: { readonly hasResumingConsumers: boolean },
): SessionsAnswer {
  const leavesDeadSessionsOpen = params.lingers === true;
  // A server that denies `cons` matters only if `cons` is needed to find some consumer's sessions.
  const needsCons = survey.hasUnreportedSessions || (leavesDeadSessionsOpen && hasResumingConsumers);
  if (needsCons) logSilentServers(log, survey, "the consumers' old sessions there are left to expire");

  const answer = buildCommonAnswer(survey);
  return leavesDeadSessionsOpen ? { ...answer, closedOnRestart: survey.resumedSessions } : answer;
}

function buildCommonAnswer(survey: SessionSurvey): SessionsAnswer {
  return {
    connected: Object.fromEntries(survey.connections.map(({ session, peer }) => [session, peer.address])),
    silent: survey.silentServers,
    ofConsumers: survey.consumerSessions,
    ended: survey.abandonedSessionIds,
  };
}

function logSilentServers(log: Context["log"], { silentServers }: SessionSurvey, consequence: string): void {
  if (silentServers.length > 0) log(`${silentServers.join(", ")}: no answer to cons, so ${consequence}`);
}
