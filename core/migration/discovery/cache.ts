/**
 * Caches a migration's discovered values in this process, so that a repointing does not have to read the hosts during the
 * write pause.
 *
 * An entry is looked up before any host is contacted, when the journal's id is not known yet. So its key follows from the
 * user's arguments alone. The operations that drop an entry know the migration by its journal's id, so the entry records
 * that id too.
 */
import type { WrittenMigration } from "../inputs/args";
import { getProcessState, type Discovery } from "../session/process-state";
import { getCacheKey } from "./ids";

export function findCachedDiscovery(args: WrittenMigration): Discovery | undefined {
  return getProcessState().discoveries.get(getCacheKey(args))?.discovery;
}

/** @param journalId the id by which {@link dropCachedDiscovery} finds the entry */
export function cacheDiscovery(args: WrittenMigration, journalId: string, discovery: Discovery): void {
  getProcessState().discoveries.set(getCacheKey(args), { journalId, discovery });
}

/** Makes the next `discoverMigration` of this process consult the hosts, after a move may have been undone. */
export function dropCachedDiscovery(journalId: string): void {
  const { discoveries } = getProcessState();
  for (const [cacheKey, entry] of discoveries) {
    if (entry.journalId === journalId) discoveries.delete(cacheKey);
  }
}
