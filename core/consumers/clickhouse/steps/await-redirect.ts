/**
 * Waits until a server works with the ensemble that its connections are redirected to. Then no insert has to wait for
 * the server's restart.
 *
 * The server notices with its next request that it has lost its session, so we send one. Then every table opens a
 * session by itself.
 */
import type { Observation, Step } from "../../../engine/step";
import { orNotYet, waitFor } from "../../../engine/wait";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import { redirect, redirectId } from "../../../zookeeper/live/redirect";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../observe";
import { query, type ClickHouseServer } from "../query";
import { isHealthy } from "./verify-healthy";

export function awaitRedirectStep(desired: ClickHouseArgs, { name }: ReplicaServerFacts): Step {
  return redirection.step({
    id: `go over ${name}`,
    host: name,
    args: loginArgs(desired),
    says: "until every replicated table is writable, without a restart",
  });
}

/**
 * A table that could not connect at first tries again after ten seconds (`retry_period_ms` of
 * ReplicatedMergeTreeRestartingThread). After that we stop waiting: the server is restarted when it is repointed.
 */
const PATIENCE_MS = 12_000;

export const redirection = defineStep<LoginArgs>({
  kind: "ck.goOver",
  observe: runsOnce("waited", "not waited for"),
  async apply(work) {
    if (!work.resultIfAny(redirect, redirectId(work.step.host))?.isSentOn) return;
    const { done, found } = await waitFor(() => worksThere(serverOf(work)), { timeoutMs: PATIENCE_MS });
    if (!done) work.say(`${found}: ClickHouse is restarted when it is repointed`);
  },
});

function worksThere(server: ClickHouseServer): Promise<Observation> {
  return orNotYet(async () => {
    await query(server, "SELECT count() FROM system.zookeeper WHERE path = '/'");
    return isHealthy(server);
  });
}
