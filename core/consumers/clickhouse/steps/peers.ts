/**
 * Checks that a ClickHouse server's *peers*, the other replicas of its shard, can serve while that server is reloaded or
 * restarted. The steps in `await-writable.ts` and `reconnect.ts` use these checks during a rolling change.
 */
import { z } from "zod";
import { listHostNames } from "../../../arguments/hosts";
import { gatherInOrder, MigrationError } from "../../../engine/errors";
import type { Writable } from "../../../engine/timeline";
import { nameParam } from "../../../zookeeper/steps/definition/define-step";
import { createStandInsDownError, findDownHosts } from "../../down-hosts";
import type { Peers } from "../waves";
import type { Context } from "./define";
import { waitForTables, type HealthContext } from "./table-health";

/** The peers' host names, as a plan stores them. `all` means every other server, and is planned if the shard is unknown. */
export const peersParam = z.union([z.array(nameParam).readonly(), z.literal("all")]);

/**
 * Waits until the tables of each peer are writable. A peer whose host is down is not waited for.
 * @returns for each peer, when it was seen blocked and writable, or undefined if its host is down
 * @throws MigrationError if a peer's tables stop recovering
 */
export function awaitWritablePeers(context: HealthContext, peers: Peers): Promise<(Writable | undefined)[]> {
  const names = listDeclaredPeers(context, peers);
  return gatherInOrder(names.map((name) => awaitWritablePeer(context, name)));
}

async function awaitWritablePeer(context: HealthContext, name: string): Promise<Writable | undefined> {
  if (context.runtime.state.downHosts.has(name)) return undefined;
  const health = await waitForTables({ ...context, host: context.runtime.host(name) });
  if (health.state === "host down") return undefined;
  if (health.state === "writable") return health.times;
  throw new MigrationError(
    "clickhouse-peer-unhealthy",
    `${context.host.name} was not repointed, because the ClickHouse replica ${name} could not serve in the meantime: ${health.found}. ` +
      `Repair ${name}, or take it out of the consumer's hosts. Then run the same command again.`,
  );
}

/**
 * Refuses to restart the last live replica of a shard. Its peers were up at planning time, so the preview has not
 * warned of this outage.
 * @throws MigrationError if the server has peers, and all their hosts are down
 */
export async function requireLivePeer(context: Context, peers: Peers): Promise<void> {
  const names = listDeclaredPeers(context, peers);
  const downHosts = await findDownHosts(context.runtime, names);
  if (names.length > 0 && downHosts.length === names.length)
    throw createStandInsDownError(context.host, downHosts);
}

/**
 * Keeps only the peers that are hosts of the consumer. Their names come from the journal, which is not trusted, and each
 * peer is sent ClickHouse's password.
 */
function listDeclaredPeers({ consumer, host }: Context, peers: Peers): string[] {
  const otherHosts = listHostNames(consumer.hosts).filter((name) => name !== host.name);
  if (peers === "all") return otherHosts;
  return otherHosts.filter((name) => peers.includes(name));
}
