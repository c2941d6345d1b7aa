/** Waits until each replicated table of a server is writable. ClickHouse opens them one by one once connected. */
import type { Observation, Step } from "../../../engine/step";
import { orNotYet, waitFor } from "../../../engine/wait";
import { defineStep } from "../../../zookeeper/define-step";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import type { ClickHouseArgs } from "../args";
import { readReplicas, problemsOf } from "../health";
import type { ReplicaServerFacts } from "../observe";
import type { ClickHouseServer } from "../query";

interface Args extends LoginArgs {
  /** Names of the server's ensembles that do not move. */
  readonly staying?: readonly string[];
}

export function verifyHealthyStep(
  desired: ClickHouseArgs,
  { name, staying }: ReplicaServerFacts,
  id = `healthy ${name}`,
): Step {
  return verifyHealthy.step({
    id,
    host: name,
    args: { ...loginArgs(desired), staying },
    says: "every replicated table writable, all replicas active",
    proves: "replicated tables work",
  });
}

const HEALTH_TIMEOUT_MS = 120_000;

export const verifyHealthy = defineStep<Args>({
  kind: "ck.healthy",
  observe: (work) => isHealthy(serverOf(work), work.args.staying),
  async apply(work) {
    await waitFor(() => isHealthy(serverOf(work), work.args.staying), { timeoutMs: HEALTH_TIMEOUT_MS });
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
