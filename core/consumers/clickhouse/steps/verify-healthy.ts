/**
 * Waits until every replicated table of a server is writable. After connecting, ClickHouse activates the tables one by
 * one.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { writableSchema, type Writable } from "../../../engine/timeline";
import { Deadline } from "../../../host/deadline";
import type { ConsumerStepContext } from "../../define-step";
import { isHostDownError } from "../../down-hosts";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../facts";
import {
  findReplicaProblems,
  hasProblem,
  ignoreInactiveReplicas,
  readLocalReplicaStates,
  readReplicas,
} from "../health";
import { toClickHouseServer } from "../server";
import { defineClickHouseStep, type Subject } from "./define";

export function verifyHealthyStep(subject: Subject, { name, staying }: ReplicaServerFacts): Step {
  return verifyHealthy.step(subject, { id: `healthy ${name}`, host: name, params: { staying } });
}

/** The same check under another id, for a plan that also verifies the server before its end. */
export function verifyWritableStep(subject: Subject, { name, staying }: ReplicaServerFacts): Step {
  return verifyHealthy.step(subject, { id: `writable ${name}`, host: name, params: { staying } });
}

const STALL_TIMEOUT_MS = 120_000;
const POLL_INTERVAL_MS = 200;

export const stayingParams = z.object({
  /** Names of the server's ensembles that do not move. */
  staying: z.array(z.string()).readonly().optional(),
});

export const verifyHealthy = defineClickHouseStep({
  kind: "ck.verifyHealthy",
  role: "verify",
  params: stayingParams,
  result: writableSchema,
  describe: () => ({
    action: "every replicated table writable",
    brief: "replicated tables writable",
    verifies: "replicated tables work",
  }),
  observe: observeHealth,
  apply: async (context) => (await waitForHealth(context)).result,
});

export type HealthContext = ConsumerStepContext<ClickHouseArgs, { staying?: readonly string[] }>;

export interface Health extends Observation<Writable> {
  /** Decreases as the tables recover. Absent if the server did not answer. */
  readonly remaining?: number;
  /** Set if the server's host is down, so that waiting for it would only delay the other servers. */
  readonly isHostDown?: boolean;
}

/** `activating` means that the server has answered, but some of its tables do not work yet. */
export function classifyHealth({ done, remaining }: Health): "writable" | "activating" | "no answer" {
  if (done) return "writable";
  return remaining === undefined ? "no answer" : "activating";
}

interface WaitLimits {
  /** The time without progress after which to give up. @default 120 s */
  readonly stallMs?: number;
  /** @default none */
  readonly deadline?: Deadline;
}

/** Waits for as long as tables keep becoming healthy, because thousands of them take minutes. */
export async function waitForHealth(
  context: HealthContext,
  { stallMs = STALL_TIMEOUT_MS, deadline }: WaitLimits = {},
): Promise<Health> {
  let fewestRemaining = Infinity;
  let stallDeadline = new Deadline(stallMs);
  // When a table was last seen unwritable, from which the timeline derives the pause.
  let blockedAt: string | undefined;
  for (;;) {
    const health = await observeHealth(context);
    const { done, remaining = Infinity } = health;
    blockedAt = health.result?.blockedAt ?? blockedAt;
    if (remaining < fewestRemaining) {
      fewestRemaining = remaining;
      stallDeadline = new Deadline(stallMs);
    }
    const isOutOfTime = stallDeadline.remaining() === 0 || deadline?.remaining() === 0;
    if (done || health.isHostDown || isOutOfTime)
      return { ...health, result: { ...health.result, blockedAt } };
    await sleep(POLL_INTERVAL_MS);
  }
}

/**
 * Observes the server's tables with two queries. The first reads only the server's own state. The second makes
 * ClickHouse ask ZooKeeper, which would slow down the activation of the tables, so it runs only after the first has
 * passed. It is still needed, because a server may not have noticed yet that its session is gone.
 *
 * Inactive replicas are ignored. Each server that is up is checked by a step of its own, and one that is down must not
 * keep the writers paused.
 */
export async function observeHealth(context: HealthContext): Promise<Health> {
  const { staying } = context.params;
  const askedAt = new Date().toISOString();
  const toUnhealthy = (problems: readonly { found: string }[], remaining: number): Health => ({
    done: false,
    found: problems.map(({ found }) => found).join("; "),
    remaining,
    result: { blockedAt: askedAt },
  });
  try {
    const server = toClickHouseServer(context);
    const tables = await readLocalReplicaStates(server, staying);
    const blocked = tables.filter(hasProblem);
    // `remaining` counts the checks that have yet to pass, so that it falls steadily as the server recovers: the first
    // query for each blocked table, and the second query for every table.
    if (blocked.length > 0) return toUnhealthy(findReplicaProblems(blocked), blocked.length + tables.length);
    const unhealthy = (await readReplicas(server, staying)).map(ignoreInactiveReplicas).filter(hasProblem);
    if (unhealthy.length > 0) return toUnhealthy(findReplicaProblems(unhealthy), unhealthy.length);
    // Take the time only now: the second query may hang on ZooKeeper while the tables already look writable.
    const writableAt = new Date().toISOString();
    return { done: true, found: "every replicated table works", result: { writableAt } };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const isHostDown = isHostDownError(error, context.host);
    return { done: false, found: error.text, isHostDown, result: { blockedAt: askedAt } };
  }
}
