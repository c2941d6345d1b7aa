/**
 * During a live move, the destination must not delete TTL znodes by its own clock, so its servers run with a very long
 * interval between their checks for expired znodes (`server/expiry.ts`). These steps restart them with the usual
 * interval. Only the leader does those checks, so the followers can be restarted before the cutover, while they have no
 * clients. The leader is restarted afterwards, which disconnects each client once.
 */
import { z } from "zod";
import { requestEach } from "../../../engine/concurrently";
import type { Step } from "../../../engine/step";
import { formatServers, type Ensemble } from "../../server/ensemble";
import { describeSlowExpiry, listServersWithExpiryMode, readZnodeExpiryMode } from "../../server/expiry";
import { restartWithExpiryMode } from "../../server/expiry-restarts";
import { findLeader, waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/restart-member";
import { createAlwaysApplyObserver, defineEnsembleStep, nameParam } from "../definition/define-step";
import { getRunningRelay } from "./running-relay";

/** Returns no step unless the servers allow TTL znodes. */
export function resumeFollowerExpirySteps(ensemble: Ensemble): Step[] {
  return ensemble.extendedTypes ? [resumeFollowerExpiry.step({ ensemble }, { params: {} })] : [];
}

export const resumeFollowerExpiry = defineEnsembleStep({
  kind: "zk.resumeFollowerExpiry",
  id: "resume expiry on the followers",
  role: "prepare",
  describe: () => ({ action: "restart the followers that would delete TTL znodes late" }),
  observe: createAlwaysApplyObserver("restarted", "not restarted yet"),
  async apply({ runtime, ensemble, log, warn }) {
    const relay = getRunningRelay(runtime);
    await relay?.expiryGuard.disableAfterChecks();
    await waitForLeader(ensemble);
    const leader = await findLeader(ensemble);
    if (!leader) return warn(`no leader has answered, so ${describeSlowExpiry(formatServers(ensemble))}`);
    const suspended = await listServersWithExpiryMode(ensemble, "suspended");
    const servers = suspended.filter((server) => server !== leader);
    const restart = () => restartWithExpiryMode(ensemble, { servers, wanted: "normal" }, { log, warn });
    await (relay ? relay.whilePaused(restart) : restart());
  },
});

/** @param servers names of the servers whose expiry is suspended, or was when an earlier run began */
export function resumeExpiryStep(ensemble: Ensemble, servers: readonly string[]): Step {
  return resumeExpiry.step({ ensemble }, { params: { servers } });
}

export const resumeExpiry = defineEnsembleStep({
  kind: "zk.resumeExpiry",
  id: "resume expiry",
  role: "restart",
  params: z.object({ servers: z.array(nameParam).readonly() }),
  describe: ({ params }) => ({
    action: `restart ${params.servers.join(", ")}, so that TTL znodes are deleted on time; this disconnects each client once`,
  }),
  async observe({ ensemble, params, applied }) {
    const { servers } = ensemble.selectServers(params.servers);
    const modes = await requestEach(servers, readZnodeExpiryMode);
    const due = modes.filter(([, mode]) => mode !== "normal").map(([server]) => server);
    // `apply` may postpone a restart, and then warns of it. The step still counts as done if every server's mode could
    // be read, because each later run plans it again for the servers that are left.
    const isPostponed = applied && modes.every(([, mode]) => mode !== undefined);
    return {
      done: due.length === 0 || isPostponed,
      found: due.length === 0 ? "restarted" : `${formatServers({ servers: due })} not restarted`,
    };
  },
  async apply({ ensemble, params, log, warn }) {
    // First start any server that a killed run has left stopped.
    const named = ensemble.selectServers(params.servers);
    await Promise.all(named.servers.map((server) => restartMember(server, { peers: ensemble })));
    const servers = await listServersWithExpiryMode(named, "suspended");
    await restartWithExpiryMode(ensemble, { servers, wanted: "normal", hasClients: true }, { log, warn });
  },
});
