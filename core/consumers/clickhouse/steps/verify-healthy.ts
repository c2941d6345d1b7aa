/**
 * Waits until every replicated table of a server is writable. After connecting, ClickHouse activates the tables one by
 * one.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import { writableSchema } from "../../../engine/timeline";
import { Deadline } from "../../../host/deadline";
import type { ConsumerStepContext } from "../../define-step";
import { isRollback } from "../../driver";
import type { ClickHouseArgs } from "../args";
import { findReplicaProblems, readReplicas } from "../health";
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
const POLL_INTERVAL_MS = 100;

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

interface Health extends Observation<z.output<typeof writableSchema>> {
  /** Absent if the server did not answer. */
  readonly unhealthyTables?: number;
}

/** Waits for as long as tables keep becoming healthy, because thousands of them take minutes. */
export async function waitForHealth(context: HealthContext, stallMs = STALL_TIMEOUT_MS): Promise<Health> {
  let [fewest, stall] = [Infinity, new Deadline(stallMs)];
  for (;;) {
    const health = await observeHealth(context);
    const { done, unhealthyTables = Infinity } = health;
    if (unhealthyTables < fewest) [fewest, stall] = [unhealthyTables, new Deadline(stallMs)];
    if (done || stall.remaining() === 0) return health;
    await sleep(POLL_INTERVAL_MS);
  }
}

/**
 * A rollback ignores inactive replicas, so that a replica that is permanently lost and was removed from the arguments
 * cannot block it.
 */
export async function observeHealth(context: HealthContext): Promise<Health> {
  const ignoresInactive = isRollback(context) || context.params.alone;
  try {
    const replicas = await readReplicas(toClickHouseServer(context), context.params.staying);
    const unhealthy = replicas
      .map((replica) =>
        ignoresInactive && replica.active > 0 ? { ...replica, total: replica.active } : replica,
      )
      .filter((replica) => findReplicaProblems([replica]).length > 0);
    if (unhealthy.length === 0)
      return {
        done: true,
        found: "every replicated table works",
        result: { writableAt: new Date().toISOString() },
      };
    const problems = findReplicaProblems(unhealthy).map(({ found }) => found);
    return { done: false, found: problems.join("; "), unhealthyTables: unhealthy.length };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    return { done: false, found: error.text };
  }
}
