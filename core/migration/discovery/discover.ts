/**
 * Completes a migration's arguments with values discovered on the hosts, such as the source's data directory and its
 * start command. Every operation begins here. *Written* arguments are those that the user has given, before they are
 * completed.
 *
 * A move stops the source's servers, which then cannot be inspected. So the move first saves the discovered values on
 * the hosts. Where the values come from therefore depends on how far the migration has got:
 * 1. Before the first move, nothing is saved, and the hosts are inspected.
 * 2. After a rollback or an undo, the source serves again and may have been changed, so the hosts are inspected again.
 * 3. At any other time, the saved values are used. They are then cached, so that a repointing need not read them again
 *    during the write pause.
 *
 * The journal tells case 2 from case 3. But the journal's id depends on one of the saved values (`origin`, the first
 * members of a managed target), so the values are saved under an id of their own, and are read first. `ids.ts` computes
 * both ids.
 *
 * Discovery also keeps the *address record* up to date. Operators may give the old hosts' DNS names or IP addresses to
 * the new hosts, and a rollback must still find the old machines. The record says where each name led before the move,
 * and which IP addresses another host has *taken* since.
 */
import { ask } from "../../engine/ask";
import { Refusal } from "../../engine/errors";
import { reconstructRuns } from "../../engine/journal";
import type { AddressRecord } from "../../host/address-record";
import type { Connections } from "../../host/contract";
import { requireLogins } from "../../host/reachable";
import { isManaged } from "../../zookeeper/config/target";
import { completeMigration, getLostMembers, type MigrationArgs, type WrittenMigration } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";
import { tryHostPrerequisites } from "../preflight/hosts/try-hosts";
import { journalLacksMoveProblem } from "../prepare/missing-journal";
import type { Discovery } from "../session/process-state";
import { readMigrationEntries } from "../session/read-journal";
import { withRuntime, type RuntimeOptions } from "../session/runtime";
import { shortenConnectTimeouts } from "../session/short-timeouts";
import { readHistory, type History } from "../state/history";
import { getEnsembleHosts, observeHosts } from "./ensemble-hosts";
import { getJournalId, getSavedValuesId } from "./ids";
import { inspectAfterRollback, inspectBeforeFirstMove } from "./inspect-ensembles";
import { addMissingHostValues } from "./missing-host-values";
import { observeTakenAddresses } from "./moved-ip-addresses";
import { observeAddressRecord } from "./recorded-addresses";
import { cacheDiscovery, findCachedDiscovery, readSavedValues } from "./saved-values";
import { countPredecessors, findJournals } from "./series";

/** The migration whose values are being discovered. */
interface Subject {
  readonly written: WrittenMigration;
  /**
   * The number of earlier migrations between the same hosts, which is part of both ids. Not counted for a managed
   * target.
   */
  readonly predecessors: number | undefined;
}

/**
 * @param stored the migration's outputs in Pulumi's state
 * @throws Refusal for each argument that was neither set nor discovered
 */
export async function discoverMigration(
  written: WrittenMigration,
  { activeSide, lastMoveId }: MigrationArgs["stored"] = {},
): Promise<MigrationArgs> {
  const discovered = findCachedDiscovery(written) ?? (await discoverOnHosts(written));
  try {
    const args = completeMigration(written, discovered);
    return activeSide ? { ...args, stored: { activeSide, lastMoveId } } : args;
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    const isStoredOnTarget = activeSide === "target";
    throw await explainMissingArguments(error, { written, discovered, isStoredOnTarget });
  }
}

async function discoverOnHosts(written: WrittenMigration): Promise<Discovery> {
  const hosts = [written.source.hosts, written.target.hosts];
  const predecessors = isManaged(written.target)
    ? undefined
    : countPredecessors(written, await findJournals(hosts));
  const subject = { written, predecessors };
  const savedValuesId = getSavedValuesId(written, predecessors);

  const options = { migration: savedValuesId, hosts };
  return observeHosts(options, async (runtime) => {
    const saved = await readSavedValues(runtime, written, savedValuesId);
    if (!saved) return discoverBeforeFirstMove(runtime, subject);
    return withRecordedAddresses(
      runtime,
      { ...options, addressRecord: saved.target.addressRecord },
      (connections) => discoverAfterFirstMove(connections, subject, saved),
    );
  });
}

/** Dials the hosts again at their recorded addresses. If there is no record, the connections of `runtime` will do. */
function withRecordedAddresses(
  runtime: Connections,
  options: RuntimeOptions,
  discover: (connections: Connections) => Promise<Discovery>,
): Promise<Discovery> {
  return options.addressRecord ? withRuntime(options, discover) : discover(runtime);
}

/** Case 1 of the header. */
async function discoverBeforeFirstMove(
  runtime: Connections,
  { written, predecessors }: Subject,
): Promise<Discovery> {
  const values = await inspectBeforeFirstMove(runtime, written);
  const addressRecord = await observeAddressRecord(written, values.source);
  return attachToTarget(values, { addressRecord, predecessors });
}

/** Cases 2 and 3 of the header. */
async function discoverAfterFirstMove(
  runtime: Connections,
  { written, predecessors }: Subject,
  saved: Discovery,
): Promise<Discovery> {
  // Read what has happened since the values were saved. The two reads are independent, and share their waiting time.
  const journalId = getJournalId(written, { predecessors, origin: saved.target.origin });
  const savedRecord = saved.target.addressRecord;
  const [history, takenAddresses] = await Promise.all([
    tryReadHistory(written, journalId, savedRecord),
    observeTakenAddresses(written, saved),
  ]);

  // Inspect the hosts again (case 2), or use the saved values (case 3).
  const isRolledBack = history !== undefined && isBackOnSource(history);
  const values = isRolledBack
    ? await inspectAfterRollback(runtime, written, { saved, history })
    : await addMissingHostValues(runtime, written, saved);

  // In both cases, bring the address record up to date.
  const addressRecord = await observeAddressRecord(written, values.source, { savedRecord, takenAddresses });
  const discovery = attachToTarget(values, { addressRecord, predecessors });

  if (!isRolledBack) cacheDiscovery(written, journalId, discovery);
  return discovery;
}

/** @returns undefined if the journal cannot be read. The operation reads it again, and reports the failure then */
async function tryReadHistory(
  written: WrittenMigration,
  journalId: string,
  addressRecord: AddressRecord | undefined,
): Promise<History | undefined> {
  const options = {
    migration: journalId,
    hosts: [written.source.hosts, written.target.hosts].map(shortenConnectTimeouts),
    lost: getLostMembers(written),
    addressRecord,
  };
  const entries = await ask(withRuntime(options, (runtime) => readMigrationEntries(runtime, written)));
  return entries.state === "known" ? readHistory(reconstructRuns(entries.value)) : undefined;
}

/**
 * Whether the source is active, no move is unfinished, and no consumer still waits to be repointed back to the source.
 */
function isBackOnSource(history: History): boolean {
  return history.isSettledOn("source") && history.consumersLeftOnTarget.length === 0;
}

/**
 * These two values concern the whole migration, but later code looks for them under the completed arguments' `target`.
 */
function attachToTarget(
  values: Discovery,
  migrationValues: Pick<Discovery["target"], "addressRecord" | "predecessors">,
): Discovery {
  return { ...values, target: { ...values.target, ...migrationValues } };
}

interface IncompleteDiscovery {
  readonly written: WrittenMigration;
  readonly discovered: Discovery;
  /** Whether Pulumi's state says that the target is active. */
  readonly isStoredOnTarget: boolean;
}

/**
 * Looks for the reason why arguments could not be discovered, and returns the refusal to show.
 * @throws the error of a host that cannot be inspected, which is the most likely reason
 */
async function explainMissingArguments(
  refusal: Refusal,
  { written, discovered, isStoredOnTarget }: IncompleteDiscovery,
): Promise<Refusal> {
  await requireExistingHostsUsable(written, discovered.target.addressRecord);
  // Every move saves `dataDir`. If it is missing although Pulumi's state shows a move, the migration's directory on the
  // hosts is gone, and the journal with it.
  const isJournalLost = isStoredOnTarget && discovered.source.dataDir === undefined;
  if (!isJournalLost) return refusal;
  return new Refusal([...refusal.problems, journalLacksMoveProblem(getMigrationId(written))]);
}

/** Tests the logins and the prerequisites on the hosts of the source, and of the target if that exists already. */
function requireExistingHostsUsable(
  written: WrittenMigration,
  addressRecord: AddressRecord | undefined,
): Promise<void> {
  const { source, target } = written;
  const existingEnsembles = isManaged(target) ? [source] : [source, target];
  const options = { migration: getMigrationId(written), hosts: [source.hosts, target.hosts], addressRecord };
  return withRuntime(options, async (runtime) => {
    const hosts = getEnsembleHosts(runtime, ...existingEnsembles);
    await requireLogins(hosts);
    await tryHostPrerequisites({ ...runtime, hostNames: hosts.map(({ name }) => name) });
  });
}
