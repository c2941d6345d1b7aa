/**
 * Waits until every replicated table of a server is writable. After connecting, ClickHouse activates the tables one by
 * one.
 */
import { z } from "zod";
import type { Observation, Step } from "../../../engine/step";
import { observeToleratingErrors, waitFor } from "../../../engine/wait";
import { toClickHouseServer } from "../server";
import { readReplicas, findReplicaProblems } from "../health";
import type { ReplicaServerFacts } from "../observe";
import { defineClickHouseStep, type Subject } from "./define";
import type { ConsumerStepContext } from "../../define-step";
import { isRollback } from "../../driver";
import type { ClickHouseArgs } from "../args";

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

const HEALTH_TIMEOUT_MS = 120_000;

export const verifyHealthy = defineClickHouseStep({
  kind: "ck.verifyHealthy",
  role: "verify",
  params: z.object({
    /** Names of the server's ensembles that do not move. */
    staying: z.array(z.string()).readonly().optional(),
    /** Whether the other replicas may be inactive. */
    alone: z.literal(true).optional(),
  }),
  describe: (step) => ({
    action: `every replicated table writable${isRollback(step) || step.params.alone ? "" : ", all replicas active"}`,
    brief: "replicated tables writable",
    verifies: "replicated tables work",
  }),
  observe: observeHealth,
  async apply(context) {
    await waitFor(() => observeHealth(context), { timeoutMs: HEALTH_TIMEOUT_MS });
  },
});

/**
 * A rollback ignores inactive replicas, so that a replica that is permanently lost and was removed from the arguments
 * cannot block it.
 */
export function observeHealth(
  context: ConsumerStepContext<ClickHouseArgs, { staying?: readonly string[]; alone?: true }>,
): Promise<Observation<never>> {
  const ignoresInactive = isRollback(context) || context.params.alone;
  return observeToleratingErrors(async () => {
    const replicas = await readReplicas(toClickHouseServer(context), context.params.staying);
    const own = replicas.map((replica) =>
      ignoresInactive && replica.active > 0 ? { ...replica, total: replica.active } : replica,
    );
    const problems = findReplicaProblems(own).map(({ found }) => found);
    return { done: problems.length === 0, found: problems.join("; ") || "every replicated table works" };
  });
}
