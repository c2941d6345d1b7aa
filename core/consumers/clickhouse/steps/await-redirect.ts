/**
 * Waits until a server works with the ensemble that its connections are redirected to. Then no insert has to wait for
 * the server's restart.
 *
 * The server notices with its next request that it has lost its session, so we send one. Then every table opens a
 * session by itself.
 */
import { z } from "zod";
import type { Observation, Step } from "../../../engine/step";
import { orNotYet, waitFor } from "../../../engine/wait";
import { runsOnce } from "../../../zookeeper/define-step";
import { redirect, redirectId } from "../../../zookeeper/live/redirect";
import { serverOf } from "../asked-server";
import type { ReplicaServerFacts } from "../observe";
import { query, type ClickHouseServer } from "../query";
import { isHealthy } from "./verify-healthy";
import { defineClickHouseStep, type Subject } from "./define";

export function awaitRedirectStep(subject: Subject, { name }: ReplicaServerFacts): Step {
  return awaitRedirect.step(subject, { id: `go over ${name}`, host: name, params: {} });
}

/**
 * A table that could not connect at first tries again after ten seconds (`retry_period_ms` of
 * ReplicatedMergeTreeRestartingThread). After that we stop waiting: the server is restarted when it is repointed.
 */
const PATIENCE_MS = 12_000;

export const awaitRedirect = defineClickHouseStep({
  kind: "ck.goOver",
  role: "verify",
  params: z.object({}),
  describe: () => ({ action: "until every replicated table is writable, without a restart" }),
  observe: runsOnce("waited", "not waited for"),
  async apply(context) {
    if (!context.resultIfAny(redirect, redirectId(context.step.host))?.isSentOn) return;
    const { done, found } = await waitFor(() => worksThere(serverOf(context)), { timeoutMs: PATIENCE_MS });
    if (!done) context.say(`${found}: ClickHouse is restarted when it is repointed`);
  },
});

function worksThere(server: ClickHouseServer): Promise<Observation> {
  return orNotYet(async () => {
    await query(server, "SELECT count() FROM system.zookeeper WHERE path = '/'");
    return isHealthy(server);
  });
}
