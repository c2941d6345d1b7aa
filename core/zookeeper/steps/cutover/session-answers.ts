/**
 * Reads from the journal which sessions survive a live cutover.
 *
 * Clients come and go, so a live move queries the sessions of `from` three times (`keep-sessions.ts`). Each query is a step, and
 * stores an _answer_ as its result. This file defines those answers, and combines them into one decision.
 */
import { z } from "zod";
import type { Run } from "../../../engine/journal";
import type { JsonObject } from "../../../engine/step";
import { nameParam, zxidParam, type StepContext } from "../definition/define-step";
import { createResultSource } from "../definition/stored-values";
import { consumerSessionSchema, type ConsumerSession } from "./connected-sessions";

/** When a query runs, in this order. "The pause" is that of the consumers' writers, and "the fence" is the freeze of `from`. */
export const queryTimeParam = z.enum(["before replication", "before the pause", "before the fence"]);

export type QueryTime = z.output<typeof queryTimeParam>;

/**
 * What one query has found. Session ids are in decimal. An answer has one of three shapes:
 *
 * | query                      | fields                           | sessions that it keeps |
 * | -------------------------- | -------------------------------- | ---------------------- |
 * | without forwarding         | all but `closedOnRestart`        | those in `kept`        |
 * | with forwarding            | all but `kept`                   | all                    |
 * | skipped (needs forwarding) | only `ended`, which is empty     | all                    |
 */
export const answerSchema = z.object({
  kept: z.array(zxidParam).optional(),
  /** The consumers' sessions that end at the cutover, even if this answer or another one keeps them. */
  ended: z.array(zxidParam),
  /** The client's address, for each connected session. */
  connected: z.record(zxidParam, z.string()).optional(),
  /** The names of the servers that did not answer `cons`. */
  silent: z.array(nameParam).optional(),
  /** The sessions that this query has attributed to consumers. */
  ofConsumers: z.array(consumerSessionSchema).optional(),
  /**
   * The consumers' sessions that are kept, but must be closed when their consumer is restarted. Present only for a destination
   * before 3.5, which would leave them open for minutes.
   */
  closedOnRestart: z.array(consumerSessionSchema).optional(),
});

export type SessionsAnswer = z.output<typeof answerSchema>;

export const QUERY_STEP_KIND = "zk.keepSessions";

export function toQueryStepId(time: QueryTime): string {
  return `sessions ${time}`;
}

const QUERY_STEP_IDS = queryTimeParam.options.map(toQueryStepId);

/** Validates the results of the query steps. */
const queryResults = createResultSource({ kind: QUERY_STEP_KIND, result: answerSchema });

/** Lists the answers that precede the running step, oldest first. */
export function listEarlierAnswers({
  resultIfAny,
}: Pick<StepContext<unknown>, "resultIfAny">): SessionsAnswer[] {
  return QUERY_STEP_IDS.flatMap((id) => resultIfAny(queryResults, id) ?? []);
}

/** Lists the answers of a run in the journal, oldest first. */
export function listAnswersOfRun(run: Pick<Run, "results">): SessionsAnswer[] {
  return QUERY_STEP_IDS.flatMap((id) => queryResults.findResult(run, id) ?? []);
}

/** Returns a predicate that tells whether a session is kept: some answer keeps it, and no answer ends it. */
export function buildKeptSessionFilter(answers: readonly SessionsAnswer[]): (session: bigint) => boolean {
  const keepsAll = answers.some((answer) => answer.kept === undefined);
  const kept = new Set(answers.flatMap((answer) => answer.kept ?? []).map(BigInt));
  const ended = new Set(answers.flatMap((answer) => answer.ended).map(BigInt));
  return (session) => !ended.has(session) && (keepsAll || kept.has(session));
}

/**
 * Lists the sessions that the last live move left to be closed when their consumer is restarted.
 * @param findLastResult finds the latest result of a step in the journal
 */
export function findSessionsClosedOnRestart(
  findLastResult: (stepId: string) => { readonly result: JsonObject } | undefined,
): ConsumerSession[] {
  const sessionsById = new Map<string, ConsumerSession>();
  for (const stepId of QUERY_STEP_IDS) {
    const entry = findLastResult(stepId);
    if (!entry) continue;
    const { closedOnRestart = [] } = queryResults.parseResultIfAny(entry.result) ?? {};
    for (const consumerSession of closedOnRestart) sessionsById.set(consumerSession.session, consumerSession);
  }
  return [...sessionsById.values()];
}
