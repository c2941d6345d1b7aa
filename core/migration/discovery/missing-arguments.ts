/**
 * Runs when a required argument was neither set nor discovered. Telling the user to set it would often mislead, so this
 * file first looks for two deeper causes: a host that cannot be inspected, and saved values that have been deleted.
 */
import { Refusal } from "../../engine/errors";
import type { AddressRecord } from "../../host/address-record";
import { requireLogins } from "../../host/reachable";
import { isManaged } from "../../zookeeper/config/target";
import type { WrittenMigration } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";
import { tryHostPrerequisites } from "../preflight/hosts/try-hosts";
import { journalLacksMoveProblem } from "../prepare/missing-journal";
import type { Discovery } from "../session/process-state";
import { withRuntime } from "../session/runtime";
import { getEnsembleHosts } from "./ensemble-hosts";

interface IncompleteDiscovery {
  readonly written: WrittenMigration;
  readonly discovered: Discovery;
  /** Whether Pulumi's state says that the target is active. */
  readonly isStoredOnTarget: boolean;
}

/**
 * Always throws: the error of a host that cannot be inspected, or else the refusal, with the lost journal as a further
 * problem if that is the cause.
 * @param refusal names the missing arguments
 */
export async function refuseMissingArguments(
  refusal: Refusal,
  { written, discovered, isStoredOnTarget }: IncompleteDiscovery,
): Promise<never> {
  await requireExistingHostsUsable(written, discovered.target.addressRecord);
  // Every move saves `dataDir`. If it is missing although Pulumi's state shows a move, the migration's directory on the
  // hosts is gone, and the journal with it.
  const isJournalLost = isStoredOnTarget && discovered.source.dataDir === undefined;
  if (!isJournalLost) throw refusal;
  throw new Refusal([...refusal.problems, journalLacksMoveProblem(getMigrationId(written))]);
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
