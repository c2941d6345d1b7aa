/**
 * The step `ck.awaitWritable` holds back the repointing of a ClickHouse server that works through the forwarded old
 * addresses. It runs before the server's files are edited, and waits for two things:
 *
 * 1. The server's own tables must be writable. After every new ZooKeeper session, ClickHouse activates its tables one by
 *    one. A reload in that time makes activations fail, and ClickHouse retries those only after tens of seconds.
 * 2. The tables of the server's *peers*, the other replicas of its shard, must be writable. The peers accept the inserts
 *    while this server is repointed.
 *
 * If the server's own tables stay unwritable, repointing the server takes nothing out of service. The step then succeeds
 * without waiting for the peers.
 */
import type { Step } from "../../../engine/step";
import { takeLatestTimes, writableSchema } from "../../../engine/timeline";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { ServerFacts } from "../server-facts";
import type { Peers } from "../waves";
import { defineClickHouseStep, type Subject } from "./define";
import { awaitWritablePeers, peersParam } from "./peers";
import {
  ignoredEnsemblesParams,
  observeTables,
  waitForTables,
  type HealthContext,
  type TableHealth,
} from "./table-health";

export function awaitWritableStep(subject: Subject, server: ServerFacts, peers: Peers): Step {
  return awaitWritable.step(subject, {
    id: `ready ${server.name}`,
    host: server.name,
    // `staying` names the server's ensembles that are not part of the migration. Their tables are not waited for.
    params: { staying: server.staying, peers },
  });
}

export const awaitWritable = defineClickHouseStep({
  kind: "ck.awaitWritable",
  role: "prepare",
  params: ignoredEnsemblesParams.extend({ peers: peersParam }),
  /** For the timeline: the last time at which any of the servers was seen blocked, and when all were seen writable. */
  result: writableSchema,
  describe: () => ({ action: "wait until the replicated tables are writable" }),
  observe: createAlwaysApplyObserver("waited", "not waited yet"),
  async apply(context) {
    const ownHealth = await awaitOwnTables(context);
    if (ownHealth.state !== "writable") return {};
    const peerTimes = await awaitWritablePeers(context, context.params.peers);
    return takeLatestTimes([ownHealth.times, ...peerTimes]);
  },
});

/**
 * How long to wait while none of this server's tables recovers. The tables may need the repointing in order to recover,
 * so the repointing must begin well within the 143 s for which ClickHouse retries inserts.
 */
const STALL_TIMEOUT_MS = 30_000;

/** Waits only if the server is activating its tables. A server that does not answer is not waited for. */
async function awaitOwnTables(context: HealthContext): Promise<TableHealth> {
  const beforeWait = await observeTables(context);
  if (beforeWait.state !== "activating") return beforeWait;

  const afterWait = await waitForTables(context, { stallMs: STALL_TIMEOUT_MS });
  // If the tables recover at once, only the observation before the wait has seen them blocked, so keep its time too.
  return { ...afterWait, times: takeLatestTimes([beforeWait.times, afterWait.times]) };
}
