/** Creates, fills, reads and drops a replicated table: before the fence, and again after the repointing. */
import type { Step } from "../../../engine/step";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import { runCanary } from "../canary";
import type { ClickHouseArgs } from "../args";
import { MAIN } from "../loaded";
import type { ReplicaServerFacts } from "../observe";

interface Args extends LoginArgs {
  readonly database: string;
  /** For distributed DDL. */
  readonly cluster?: string;
  /** The auxiliary ensemble to use, if the main one does not move. */
  readonly ensemble?: string;
  readonly servers: readonly string[];
}

/** Empty if the user wants no canary. */
export function tryCanarySteps(
  desired: ClickHouseArgs,
  servers: readonly ReplicaServerFacts[],
  id: string,
): Step[] {
  if (!desired.canary) return [];
  const { database, cluster } = desired.query;
  const distributed = cluster === undefined ? "" : `; the same by distributed DDL on cluster ${cluster}`;
  const [ensemble] = servers.flatMap(({ moving = [] }) => (moving.includes(MAIN) ? [] : moving));
  const step = tryCanary.step({
    id,
    host: servers[0]?.name ?? "ops",
    args: { ...loginArgs(desired), database, cluster, ensemble, servers: servers.map(({ name }) => name) },
    says: `canary: create a replicated table, insert, read on every other replica, drop it${distributed}`,
    brief: "canary",
    proves: "ClickHouse's own work goes through",
  });
  return [step];
}

export const tryCanary = defineStep<Args>({
  kind: "ck.canary",
  observe: runsOnce("the canary worked", "not tried yet"),
  async apply(work) {
    const { servers, database, cluster, ensemble } = work.args;
    const asked = servers.map((name) => serverOf(work, name));
    return runCanary(asked, { database, cluster, ensemble, migration: work.world.migration });
  },
});
