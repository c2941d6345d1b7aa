/**
 * Locates the znodes of a Pegasus cluster: the root of its metadata, and the queue of the lock with which its meta
 * servers elect their leader. The paths come from the arguments, the observed cluster and config.ini. Pure.
 */
import { isAtOrBelow } from "../../zookeeper/protocol/znode-path";
import type { PegasusArgs } from "./args";
import { readLockPath, readLockQueuePath, readZooKeeperSettings } from "./config";
import type { PegasusFacts } from "./facts";
import { parseChroot } from "./hosts-list";

/** Returns the config.ini of the first meta server that has one. */
export function findAnyConfig({ metas }: Pick<PegasusFacts, "metas">): Buffer | undefined {
  return metas.find((meta) => meta.config)?.config;
}

/** Returns the chroot at the end of the file's `hosts_list`, or an empty string if there is none. */
export function readChroot(config: Buffer): string {
  return parseChroot(readZooKeeperSettings(config).hostsList);
}

/** Returns the path of the metadata below the chroot, or undefined if it is not known. */
export function getClusterRoot(consumer: PegasusArgs, facts: PegasusFacts): string | undefined {
  return consumer.clusterRoot ?? facts.cluster?.info.zookeeperRoot ?? facts.record?.root;
}

/** Returns the paths of the metadata and of the lock's queue, with the chroot, or undefined if they are not known. */
export function getClusterZnodes(
  consumer: PegasusArgs,
  facts: PegasusFacts,
): { readonly root: string; readonly queue: string } | undefined {
  const config = findAnyConfig(facts);
  const root = getClusterRoot(consumer, facts);
  if (!config || root === undefined) return undefined;
  const chroot = readChroot(config);
  return { root: `${chroot}${root}`, queue: `${chroot}${readLockQueuePath(config, root)}` };
}

/**
 * Lists what a copy must leave out: the lock's queue, because an ownerless lock node would prevent every meta from
 * leading.
 */
export function listLockQueuePaths(consumer: PegasusArgs, facts: PegasusFacts): string[] {
  const znodes = getClusterZnodes(consumer, facts);
  return znodes ? [znodes.queue] : [];
}

/**
 * Lists what a recovery empties on its destination: the cluster's root, and the lock's path if that is outside the
 * root.
 */
export function listRebuiltPaths(consumer: PegasusArgs, facts: PegasusFacts): string[] {
  const config = findAnyConfig(facts);
  const root = getClusterRoot(consumer, facts);
  if (!config || root === undefined || root === "/") return [];
  const lock = readLockPath(config, root);
  const paths = isAtOrBelow(lock, root) ? [root] : [root, lock];
  const chroot = readChroot(config);
  return paths.map((path) => `${chroot}${path}`.replace(/\/+$/, ""));
}

/**
 * Lists every component of the root and of the lock's path, with the chroot. A meta creates them at each start, and exits
 * on any answer but "exists" (`meta_service::remote_storage_initialize`, `distributed_lock_service_zookeeper::initialize`).
 */
export function listEnsuredPaths(consumer: PegasusArgs, facts: PegasusFacts): string[] {
  const config = findAnyConfig(facts);
  const root = getClusterRoot(consumer, facts);
  if (!config || root === undefined) return [];
  const paths = new Set<string>();
  for (const path of [root, readLockPath(config, root)]) {
    let component = readChroot(config);
    for (const name of path.split("/").filter(Boolean)) {
      component += `/${name}`;
      paths.add(component);
    }
  }
  return [...paths];
}
