/**
 * Which ensemble a meta server works with. Files name the same servers in different ways: we write their addresses,
 * users may write host names, or only some of the servers.
 */
import type { Direction } from "../driver";
import { ifReachable } from "../../engine/errors";
import { readUnexpectedStarts } from "../../journal/unexpected-starts";
import type { HostAccess, World } from "../../transports/contract";
import { askConfig } from "./ask-config";
import { hostsListOf, readSettings } from "./config";
import type { PegasusArgs } from "./args";
import { namesServers, sameZooKeeperHosts } from "./read/judge";
import type { MetaPort } from "./running";
import { readUsersConfig } from "./users-config";

/** The ensemble that the metas will work with. */
export interface JoinedEnsemble {
  /** Path of config.ini. */
  readonly path: string;
  /** `10.0.0.1:2181,10.0.0.2:2181` */
  readonly servers: string;
  /** The servers of the ensemble that the metas leave, in the same form. */
  readonly left: string;
  /** Whether the metas roll back to the source. Each user's own file may name the source in its own way. */
  readonly restore: boolean;
}

/** An ensemble of which we know only the addresses. */
interface ByAddress {
  readonly servers: string;
  readonly restore: false;
}

/** An ensemble that no meta may work with. */
export type ForbiddenEnsemble = (JoinedEnsemble | ByAddress) & {
  /** Name of the consumer. */
  readonly consumer: string;
  /** Id of the move that stopped the metas; absent if they work. */
  readonly since?: string;
};

export function joinedEnsemble(
  { configPath }: PegasusArgs,
  { from, to, restore }: Direction,
): JoinedEnsemble {
  return { path: configPath, servers: hostsListOf(to), left: hostsListOf(from), restore };
}

/**
 * @param hostsList what a meta has loaded
 * @param on the meta's host
 */
export async function namesEnsemble(
  hostsList: string,
  ensemble: JoinedEnsemble | ByAddress,
  on: { readonly world: World; readonly host: HostAccess },
): Promise<boolean> {
  if (namesServers(hostsList, ensemble.servers)) return true;
  if (!ensemble.restore) return false;
  const users = await readUsersConfig(on.host, on.world.migration, ensemble);
  return users !== undefined && sameZooKeeperHosts(hostsList, readSettings(users).hostsList);
}

/**
 * Finds the metas that work with that ensemble, whatever their files say. A meta that was started there unexpectedly
 * and stopped again also counts, until what it wrote is copied. A meta that cannot be asked is left out.
 */
export async function findMetasOn(
  world: World,
  metas: readonly MetaPort[],
  ensemble: ForbiddenEnsemble,
): Promise<string[]> {
  const found = metas.map(async ({ name, port }) => {
    const host = world.host(name);
    const [now, starts] = await Promise.all([
      askConfig({ host, port }, "hosts_list"),
      ifReachable(readUnexpectedStarts(world, { ...ensemble, host: name })),
    ]);
    const lists = [...(now === undefined ? [] : [now]), ...(starts && !starts.settled ? starts.on : [])];
    const isOn = await Promise.all(lists.map((list) => namesEnsemble(list, ensemble, { world, host })));
    return isOn.includes(true) ? [name] : [];
  });
  return (await Promise.all(found)).flat();
}
