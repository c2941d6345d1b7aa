/**
 * Finds running Pegasus meta servers through ZooKeeper. They elect their leader with a lock: each running meta server
 * creates an ephemeral _lock node_ below one znode, the _queue_, and writes its own `host:port` into that node.
 */
import { ask } from "../../engine/ask";
import { pairByPosition } from "../../engine/concurrently";
import { toPrintableLine } from "../../engine/printable";
import type { ZooKeeperClient } from "../../zookeeper/protocol/client";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { listChildren, withEnsembleClient } from "./ensemble-client";

/**
 * Lists the `host:port` of the meta servers in the lock's queue, other than the `stopped` ones. Those are ignored because
 * a stopped meta's lock node remains until its session expires.
 * @returns undefined if no server can be read
 */
export async function observeOtherMetas(
  ensemble: Ensemble,
  queue: string,
  stopped: readonly { readonly names: readonly string[] }[],
): Promise<string[] | undefined> {
  const owners = await ask(withEnsembleClient(ensemble, (client) => readLockOwners(client, queue)));
  if (owners.state === "unknown") return undefined;
  return owners.value.filter((owner) => !stopped.some(({ names }) => names.includes(owner)));
}

async function readLockOwners(client: ZooKeeperClient, queue: string): Promise<string[]> {
  const paths = (await listChildren(client, queue)).map((name) => `${queue}/${name}`);
  const [owners, aclReplies] = await Promise.all([client.getDataBatch(paths), client.getACLBatch(paths)]);
  // The data of a lock node names its owner. The ACLs are read only for the `stat` that comes with them.
  const lockNodes = pairByPosition(owners, aclReplies);
  // A restored backup may have persistent lock nodes, which belong to no process.
  const heldLocks = lockNodes.filter(([owner, node]) => owner && node?.stat.ephemeralOwner);
  return heldLocks.map(([owner]) => toPrintableLine(String(owner)));
}
