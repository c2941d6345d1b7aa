/**
 * Keeps the values that `discover.ts` has found for a migration, because a move stops the source's servers, which
 * cannot be inspected afterwards. The values are kept in two places:
 * - On the hosts of both ensembles (`journal/discovered.ts`), from before the first move until `pulumi destroy`.
 * - In a cache in this process, so that a repointing does not have to read the hosts during the write pause.
 *
 * Neither place is named by the journal's id, because that id is computed from these values. `ids.ts` has the ids that
 * are used instead.
 */
import { z } from "zod";
import type { Connections } from "../../host/contract";
import { readDiscovered, removeDiscovered, writeDiscovered } from "../../journal/discovered";
import { isManaged } from "../../zookeeper/config/target";
import {
  discoveredEnsembleSchema,
  discoveredExistingSchema,
  discoveredTargetSchema,
} from "../../zookeeper/discovery/discovered-values";
import type { MigrationArgs, WrittenMigration } from "../inputs/args";
import { getProcessState, type Discovery } from "../session/process-state";
import { getEnsembleHosts } from "./ensemble-hosts";
import { deleteIdentifyingFiles, writeIdentifyingFiles } from "./identifying-file";
import { getCacheKey, getSavedValuesId } from "./ids";
import { deleteRecordCopy, saveRecordCopy } from "./recorded-addresses";

/**
 * The fields that are saved on the hosts. Parsing the completed arguments with this schema drops all their other
 * fields.
 */
export const savedValuesSchema = z.object({
  source: discoveredExistingSchema.extend(discoveredEnsembleSchema.shape),
  target: discoveredTargetSchema,
});

// The values on the hosts.

/** Saves and caches the discovered values. Called before a migration, once the preflight checks have validated them. */
export async function saveMigrationDiscovery(runtime: Connections, args: MigrationArgs): Promise<void> {
  const { source, target } = args;
  const predecessors = getPredecessors(args);
  const saved = savedValuesSchema.parse({ source, target });
  await writeDiscovered(
    getEnsembleHosts(runtime, source, target),
    getSavedValuesId(args, predecessors),
    saved,
  );
  await saveAddressFiles(runtime, args);

  // Two values are never saved, because each discovery finds them anew: `predecessors`, and the address record's list
  // of the IP addresses that have moved to another host. The cache takes the place of a discovery, so it needs both.
  const completeTarget = { ...saved.target, addressRecord: target.addressRecord, predecessors };
  const journalId = runtime.migration;
  cacheDiscovery(args, journalId, { ...saved, target: completeTarget });
}

/**
 * Saves the values again if discovery has added some (`missing-host-values.ts`). They include the supervisor that runs
 * a host's server, which cannot be discovered any more once that server is stopped.
 */
export async function saveAmendedDiscovery(runtime: Connections, args: MigrationArgs): Promise<void> {
  if (findCachedDiscovery(args)?.isAmended) await saveMigrationDiscovery(runtime, args);
}

/**
 * Asks the hosts of each ensemble separately, so that the values are found even if the DNS names of one ensemble have
 * been moved to other machines.
 * @returns undefined if no values are saved
 */
export function readSavedValues(
  runtime: Connections,
  { source, target }: WrittenMigration,
  savedValuesId: string,
): Promise<Discovery | undefined> {
  const hostsBySide = [getEnsembleHosts(runtime, source), getEnsembleHosts(runtime, target)];
  return readDiscovered(hostsBySide, savedValuesId, savedValuesSchema);
}

/**
 * Deletes the saved values after `pulumi destroy`, so that the next migration between these hosts discovers its own.
 */
export async function deleteMigrationDiscovery(runtime: Connections, args: MigrationArgs): Promise<void> {
  const journalId = runtime.migration;
  dropCachedDiscovery(journalId);
  const hosts = getEnsembleHosts(runtime, args.source, args.target);
  await removeDiscovered(hosts, getSavedValuesId(args, getPredecessors(args)));
  await deleteAddressFiles(runtime, args);
}

/** Only migrations to an existing target are numbered (`series.ts`). */
function getPredecessors({ target }: MigrationArgs): number | undefined {
  return isManaged(target) ? undefined : target.predecessors;
}

/**
 * Writes the extra files with which the target's hosts are recognized after DNS names or IP addresses have been moved.
 */
function saveAddressFiles(runtime: Connections, args: MigrationArgs): Promise<void> {
  const { source, target } = args;
  return isManaged(target) ? saveRecordCopy(runtime, source, target) : writeIdentifyingFiles(runtime, args);
}

/** Removes what {@link saveAddressFiles} has written. Finalizing does this too. */
export function deleteAddressFiles(runtime: Connections, args: MigrationArgs): Promise<void> {
  const { source, target } = args;
  return isManaged(target)
    ? deleteRecordCopy(runtime, source, target)
    : deleteIdentifyingFiles(runtime, args);
}

// The cache in this process.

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
