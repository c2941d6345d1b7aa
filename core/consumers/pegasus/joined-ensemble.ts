/**
 * Which ensemble a meta server works with. Files name the same servers in different ways: we write their addresses,
 * users may write host names, or only some of the servers.
 */
import { isRollback, type Between } from "../driver";
import { ifReachable } from "../../engine/errors";
import { readUnexpectedStarts } from "../../journal/unexpected-starts";
import type { Host } from "../../host/contract";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { readSettings } from "./config";
import type { PegasusArgs } from "./args";
import { observeLoaded } from "./loaded";
import { isComingBack, readCameBackWith } from "./meta-service";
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

/** An ensemble that no meta may work with. */
export type ForbiddenEnsemble = JoinedEnsemble & {
  /** Name of the consumer. */
  readonly consumer: string;
  /** Id of the move that stopped the metas; absent if they work. */
  readonly since?: string;
};

export function joinedEnsemble({ consumer, from, to }: Between<PegasusArgs>): JoinedEnsemble {
  return {
    path: consumer.configPath,
    servers: to.connectString,
    left: from.connectString,
    restore: isRollback({ to }),
  };
}

/**
 * @param hostsList what a meta has loaded
 * @param on the meta's host
 */
export async function namesEnsemble(
  hostsList: string,
  ensemble: JoinedEnsemble,
  on: { readonly runtime: RuntimeContext; readonly host: Host },
): Promise<boolean> {
  if (namesServers(hostsList, ensemble.servers)) return true;
  if (!ensemble.restore) return false;
  const users = await readUsersConfig(on.host, on.runtime.migration, ensemble);
  return users !== undefined && sameZooKeeperHosts(hostsList, readSettings(users).hostsList);
}

/**
 * Finds the metas that work with that ensemble, whatever their files say, and those that their hosts are about to start
 * there. A meta that was started there unexpectedly and stopped again also counts, until what it wrote is copied. A meta
 * whose host is out of reach is left out.
 */
export async function findMetasOn(
  runtime: RuntimeContext,
  metas: readonly MetaPort[],
  ensemble: ForbiddenEnsemble,
): Promise<string[]> {
  const found = metas.map(async (meta) => {
    const host = runtime.host(meta.name);
    const lists = (await ifReachable(listsOf(runtime, meta, ensemble))) ?? [];
    const isOn = await Promise.all(lists.map((list) => namesEnsemble(list, ensemble, { runtime, host })));
    return isOn.includes(true) ? [meta.name] : [];
  });
  return (await Promise.all(found)).flat();
}

async function listsOf(
  runtime: RuntimeContext,
  { name, port }: MetaPort,
  ensemble: ForbiddenEnsemble,
): Promise<string[]> {
  const host = runtime.host(name);
  const meta = { runtime, host, args: { port } };
  // This comes first: a start that ends meanwhile is then seen by the other looks.
  const file = (await isComingBack(meta)) ? await host.readFile(ensemble.path) : undefined;
  const [loaded, cameBack, starts] = await Promise.all([
    observeLoaded(host, { ...ensemble, port }),
    readCameBackWith(meta),
    readUnexpectedStarts(runtime, { ...ensemble, host: name }),
  ]);
  const unsettled = starts && !starts.settled ? starts.on : [];
  return [file && readSettings(file).hostsList, loaded?.hostsList, cameBack, ...unsettled].filter(
    (list) => list !== undefined,
  );
}
