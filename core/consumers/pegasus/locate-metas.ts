/**
 * Finds out which ensemble each Pegasus meta server ("meta") uses. This serves two purposes:
 * - Before a copy, a meta on the destination may have written metadata there, which the copy would overwrite.
 * - After a repointing, a meta on the origin (the ensemble that the cluster has left) leads a second cluster there.
 *
 * A meta can be in either place although a move has stopped it: its host may have rebooted, or may have *auto-restarted*
 * the meta because this program fell silent (`meta-service.ts`). Metas on unreachable hosts are never reported.
 */
import { assumeIfUnknown } from "../../engine/ask";
import { filterConcurrently } from "../../engine/concurrently";
import { askUnlessDown } from "../../host/reachable";
import { readUnexpectedStarts } from "../../journal/unexpected-starts";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { readZooKeeperSettings } from "./config";
import { hasSameServers } from "./hosts-list";
import { observeLoadedConfig } from "./loaded-config";
import { hasPendingRestart, readAutoRestartHostsList } from "./meta-service";
import { namesDestination, type Repointing } from "./repointing";
import type { MetaPort } from "./running-metas";

interface DestinationSearch {
  readonly repointing: Repointing;
  /** Name of the consumer. */
  readonly consumer: string;
  /** The id of the move that stopped the metas; absent if no move has. */
  readonly stoppingMoveId?: string;
}

/** Names the metas that use the destination, are about to, or have left writes there that are not copied yet. */
export async function findMetasOnDestination(
  runtime: RuntimeContext,
  metas: readonly MetaPort[],
  search: DestinationSearch,
): Promise<string[]> {
  const metasOnDestination = await filterConcurrently(metas, (meta) =>
    mayUseDestination(runtime, meta, search),
  );
  return metasOnDestination.map(({ name }) => name);
}

async function mayUseDestination(
  runtime: RuntimeContext,
  meta: MetaPort,
  search: DestinationSearch,
): Promise<boolean> {
  const host = runtime.host(meta.name);
  const hostsLists = await askUnlessDown(host, "its meta server", collectHostsLists(runtime, meta, search));
  if (hostsLists.state === "unknown") return false;
  const matches = await Promise.all(
    hostsLists.value.map((hostsList) => namesDestination(hostsList, search.repointing, { runtime, host })),
  );
  return matches.includes(true);
}

/** Lists each `hosts_list` (Pegasus's connect string) through which a meta may write to ZooKeeper, or may have written. */
async function collectHostsLists(
  runtime: RuntimeContext,
  { name, port }: MetaPort,
  { repointing, consumer, stoppingMoveId }: DestinationSearch,
): Promise<string[]> {
  const host = runtime.host(name);
  const meta = { runtime, host, args: { port } };
  // A restart that is still pending will load the current file. This is checked first, so that a restart that completes
  // meanwhile is caught by the observations below.
  const configToLoad = (await hasPendingRestart(meta)) ? await host.readFile(repointing.path) : undefined;
  const [loaded, listOfPastAutoRestart, unexpectedStarts] = await Promise.all([
    observeLoadedConfig(host, port, repointing),
    readAutoRestartHostsList(meta),
    readUnexpectedStarts(runtime, { host: name, consumer, stoppedByMove: stoppingMoveId }),
  ]);

  const hostsLists: string[] = [];
  if (configToLoad) hostsLists.push(readZooKeeperSettings(configToLoad).hostsList);
  if (loaded) hostsLists.push(loaded.hostsList);
  if (listOfPastAutoRestart !== undefined) hostsLists.push(listOfPastAutoRestart);
  // An earlier run has found the meta running with these lists, and has stopped it again. They count until the meta's
  // writes have been copied or given up (`isSettled`).
  if (unexpectedStarts && !unexpectedStarts.isSettled) hostsLists.push(...unexpectedStarts.ensembles);
  return hostsLists;
}

/** Names the metas that are running on the origin now. */
export async function findMetasOnOrigin(
  runtime: RuntimeContext,
  metas: readonly MetaPort[],
  repointing: Repointing,
): Promise<string[]> {
  const metasOnOrigin = await filterConcurrently(metas, async ({ name, port }) => {
    const host = runtime.host(name);
    const answer = await askUnlessDown(host, "its meta server", observeLoadedConfig(host, port, repointing));
    const loaded = assumeIfUnknown(answer, undefined);
    return loaded !== undefined && hasSameServers(loaded.hostsList, repointing.originServers);
  });
  return metasOnOrigin.map(({ name }) => name);
}
