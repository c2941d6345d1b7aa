/**
 * Completes the arguments that the user has *written* with values found on the hosts, such as the source's data
 * directory and its start command. Every operation on a migration begins here.
 *
 * A move stops the source's servers, which then cannot be inspected. So the move first saves the discovered values on
 * the hosts, and where the values come from depends on how far the migration has got:
 *
 * | the migration is                   | the values come from                                           |
 * | ---------------------------------- | -------------------------------------------------------------- |
 * | before its first move              | an inspection of the hosts                                     |
 * | back on the source after a move    | a new inspection, because the source may have been changed     |
 * | anywhere else                      | the saved copy, which is then cached for the rest of the process |
 *
 * Each case also updates the *address record*, which says where each host's DNS name led before the move, and which IP
 * addresses another host has *taken* since. Operators may give the old names and addresses to the new hosts, and a
 * rollback must still find the old machines.
 */
import { ask } from "../../engine/ask";
import { Refusal } from "../../engine/errors";
import { reconstructRuns } from "../../engine/journal";
import { observeOnce } from "../../engine/observation";
import type { Connections } from "../../host/contract";
import { isManaged } from "../../zookeeper/config/target";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { completeMigration, getLostMembers, type MigrationArgs, type WrittenMigration } from "../inputs/args";
import type { Discovery } from "../session/process-state";
import { readMigrationEntries } from "../session/read-journal";
import { withRuntime, type RuntimeOptions } from "../session/runtime";
import { shortenConnectTimeouts } from "../session/short-timeouts";
import { readHistory, type History } from "../state/history";
import { cacheDiscovery, findCachedDiscovery } from "./cache";
import { getJournalId, getSavedValuesId } from "./ids";
import { inspectAfterRollback, inspectBeforeFirstMove } from "./inspect-ensembles";
import { refuseMissingArguments } from "./missing-arguments";
import { addMissingHostValues } from "./missing-host-values";
import { searchTakenAddresses } from "./moved-ip-addresses";
import { observeAddressRecord } from "./recorded-addresses";
import { readSavedValues } from "./saved-values";
import { countPredecessors, findJournals } from "./series";

/** The migration whose values are being discovered. */
interface Subject {
  readonly written: WrittenMigration;
  /** How many earlier migrations there were between the same hosts. Undefined for a managed target. */
  readonly predecessors: number | undefined;
}

/**
 * @param stored the migration's outputs in Pulumi's state, which the result passes on
 * @throws Refusal for each argument that was neither set nor discovered
 */
export async function discoverMigration(
  written: WrittenMigration,
  stored: MigrationArgs["stored"] = {},
): Promise<MigrationArgs> {
  const { activeSide, lastMoveId } = stored;
  const discovered = findCachedDiscovery(written) ?? (await discoverOnHosts(written));
  try {
    const args = completeMigration(written, discovered);
    return activeSide ? { ...args, stored: { activeSide, lastMoveId } } : args;
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    return refuseMissingArguments(error, { written, discovered, isStoredOnTarget: activeSide === "target" });
  }
}

async function discoverOnHosts(written: WrittenMigration): Promise<Discovery> {
  const hosts = [written.source.hosts, written.target.hosts];
  const predecessors = isManaged(written.target)
    ? undefined
    : countPredecessors(written, await findJournals(hosts));
  // The journal's id depends on a saved value, so the saved values have an id of their own (`ids.ts`). The option
  // `migration` takes either id, and names the directory on the hosts.
  const options = { migration: getSavedValuesId(written, predecessors), hosts };
  return observeOnce(() => discoverWithOptions(options, { written, predecessors }));
}

/** @param options opens the hosts at the addresses that the user has written */
async function discoverWithOptions(options: RuntimeOptions, subject: Subject): Promise<Discovery> {
  const savedValuesId = options.migration;
  const { values, areSaved } = await withRuntime(options, async (runtime) => {
    const saved = await readSavedValues(runtime, subject.written, savedValuesId);
    return {
      values: saved ?? (await discoverBeforeFirstMove(runtime, subject)),
      areSaved: saved !== undefined,
    };
  });
  if (!areSaved) return values;

  // The written names may lead to other machines by now, so the hosts are opened again at the recorded addresses. Where that
  // makes no difference, the connections that were just closed come from the pool.
  const { addressRecord } = values.target;
  return withRuntime({ ...options, addressRecord }, (runtime) =>
    discoverAfterFirstMove(runtime, subject, values),
  );
}

async function discoverBeforeFirstMove(
  runtime: Connections,
  { written, predecessors }: Subject,
): Promise<Discovery> {
  const values = await inspectBeforeFirstMove(runtime, written);
  const addressRecord = await observeAddressRecord(written, values.source);
  return attachToTarget(values, { addressRecord, predecessors });
}

async function discoverAfterFirstMove(
  runtime: Connections,
  { written, predecessors }: Subject,
  saved: Discovery,
): Promise<Discovery> {
  const journalId = getJournalId(written, { predecessors, origin: saved.target.origin });
  const savedRecord = saved.target.addressRecord;
  // Neither read waits long for a host that is down.
  const quickOptions = {
    migration: journalId,
    hosts: [written.source.hosts, written.target.hosts].map(shortenConnectTimeouts),
    lost: getLostMembers(written),
    addressRecord: savedRecord,
  };
  const [history, takenAddresses] = await withRuntime(quickOptions, (quickRuntime) =>
    Promise.all([tryReadHistory(quickRuntime, written), searchTakenAddresses(quickRuntime, written, saved)]),
  );
  const addAddressRecord = async (values: Discovery) => {
    const addressRecord = await observeAddressRecord(written, values.source, { savedRecord, takenAddresses });
    return attachToTarget(values, { addressRecord, predecessors });
  };

  // A rollback or an undo has ended, and the source serves again.
  if (history !== undefined && isBackOnSource(history)) {
    const inspected = await inspectAfterRollback(runtime, written, { saved, history });
    return addAddressRecord(inspected);
  }

  // The source may be stopped, which is also assumed if the journal is unreadable. So use the saved values, and ask only
  // for what they lack about single hosts, such as a host that has been renamed since.
  const amended = await addMissingHostValues(runtime, written, saved);
  const discovery = await addAddressRecord(amended);
  // With the cache, a repointing does not have to read the hosts again during the write pause.
  cacheDiscovery(written, journalId, discovery);
  return discovery;
}

/** @returns undefined if the journal cannot be read. The operation reads it again, and reports the failure then */
async function tryReadHistory(
  runtime: RuntimeContext,
  written: WrittenMigration,
): Promise<History | undefined> {
  const entries = await ask(readMigrationEntries(runtime, written));
  return entries.state === "known" ? readHistory(reconstructRuns(entries.value)) : undefined;
}

/**
 * Whether the source is active, no move is unfinished, and no consumer still waits to be repointed back to the source.
 */
function isBackOnSource(history: History): boolean {
  return history.isSettledOn("source") && history.consumersLeftOnTarget.length === 0;
}

/**
 * Adds the two values that concern the whole migration. They go under `target`, because the saved format and the
 * completed arguments have them there.
 */
function attachToTarget(
  values: Discovery,
  migrationValues: Pick<Discovery["target"], "addressRecord" | "predecessors">,
): Discovery {
  return { ...values, target: { ...values.target, ...migrationValues } };
}
