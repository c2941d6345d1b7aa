/** Waits until each replicated table of a server is writable. ClickHouse opens them one by one once connected. */
import { z } from "zod";
import type { Observation, Step } from "../../../engine/step";
import { orNotYet, waitFor } from "../../../engine/wait";
import { serverOf } from "../asked-server";
import { readReplicas, problemsOf } from "../health";
import type { ReplicaServerFacts } from "../observe";
import type { ClickHouseServer } from "../query";
import { defineClickHouseStep, type Subject } from "./define";

export function verifyHealthyStep(
  subject: Subject,
  { name, staying }: ReplicaServerFacts,
  id = `healthy ${name}`,
): Step {
  return verifyHealthy.step(subject, { id, host: name, params: { staying } });
}

const HEALTH_TIMEOUT_MS = 120_000;

export const verifyHealthy = defineClickHouseStep({
  kind: "ck.healthy",
  role: "verify",
  /** Names of the server's ensembles that do not move. */
  params: z.object({ staying: z.array(z.string()).readonly().optional() }),
  describe: () => ({
    action: "every replicated table writable, all replicas active",
    verifies: "replicated tables work",
  }),
  observe: (context) => isHealthy(serverOf(context), context.params.staying),
  async apply(context) {
    await waitFor(() => isHealthy(serverOf(context), context.params.staying), {
      timeoutMs: HEALTH_TIMEOUT_MS,
    });
  },
});

export function isHealthy(
  server: ClickHouseServer,
  staying?: readonly string[],
): Promise<Observation<never>> {
  return orNotYet(async () => {
    const problems = problemsOf(await readReplicas(server, staying)).map(({ found }) => found);
    return { done: problems.length === 0, found: problems.join("; ") || "every replicated table works" };
  });
}
