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
import { isRollback } from "../../driver";
import type { ClickHouseArgs } from "../args";
import { findReplicaProblems, hasProblem, readLocalReplicaStates, readReplicas } from "../health";
import type { ReplicaServerFacts } from "../observe";
import { toClickHouseServer } from "../server";
import { defineClickHouseStep, type Subject } from "./define";

export function verifyHealthyStep(subject: Subject, { name, staying }: ReplicaServerFacts): Step {
  return verifyHealthy.step(subject, { id: `healthy ${name}`, host: name, params: { staying } });
}

/** Ignores the other replicas, which in a rolling change may be waiting for their turn. */
export function verifyWritableStep(subject: Subject, { name, staying }: ReplicaServerFacts): Step {
  return verifyHealthy.step(subject, {
    id: `writable ${name}`,
    host: name,
    params: { staying, alone: true },
  });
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
  params: stayingParams.extend({
    /** Whether the other replicas may be inactive. */
    alone: z.literal(true).optional(),
  }),
  result: writableSchema,
  describe: (step) => ({
    action: `every replicated table writable${isRollback(step) || step.params.alone ? "" : ", all replicas active"}`,
    brief: "replicated tables writable",
    verifies: "replicated tables work",
  }),
  observe: observeHealth,
  apply: async (context) => (await waitForHealth(context)).result,
});

export type HealthContext = ConsumerStepContext<
  ClickHouseArgs,
  { staying?: readonly string[]; alone?: true }
>;

interface Health extends Observation<Writable> {
  /** Decreases as the tables recover. Absent if the server did not answer. */
  readonly remaining?: number;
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
  let [fewest, stall] = [Infinity, new Deadline(stallMs)];
  let blockedAt: string | undefined;
  for (;;) {
    const health = await observeHealth(context);
    const { done, remaining = Infinity } = health;
    blockedAt = health.result?.blockedAt ?? blockedAt;
    if (remaining < fewest) [fewest, stall] = [remaining, new Deadline(stallMs)];
    if (done || stall.remaining() === 0 || deadline?.remaining() === 0)
      return { ...health, result: { ...health.result, blockedAt } };
    await sleep(POLL_INTERVAL_MS);
  }
}

/**
 * Asks ZooKeeper only once the server itself considers its tables writable, because those reads would slow down the
 * activation. They are still needed: a server may not have noticed yet that its session is gone.
 *
 * A rollback ignores inactive replicas, so that a replica that is permanently lost and was removed from the arguments
 * cannot block it.
 */
export async function observeHealth(context: HealthContext): Promise<Health> {
  const { staying, alone } = context.params;
  const ignoresInactive = isRollback(context) || alone;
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
    // Every table has yet to pass the second query, so it counts as remaining.
    if (blocked.length > 0) return toUnhealthy(findReplicaProblems(blocked), blocked.length + tables.length);
    const unhealthy = (await readReplicas(server, staying))
      .map((replica) =>
        ignoresInactive && replica.active > 0 ? { ...replica, total: replica.active } : replica,
      )
      .filter(hasProblem);
    if (unhealthy.length > 0) return toUnhealthy(findReplicaProblems(unhealthy), unhealthy.length);
    // Only the second query goes through ZooKeeper, and it may hang while the tables already look writable.
    const writableAt = new Date().toISOString();
    return { done: true, found: "every replicated table works", result: { writableAt } };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    return { done: false, found: error.text, result: { blockedAt: askedAt } };
  }
}
