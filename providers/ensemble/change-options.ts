/**
 * Builds the options that the operations in `core/operations/ensemble/` take besides an ensemble's arguments. They hold
 * what the hosts cannot tell, and only Pulumi's state or the program knows.
 */
import { existsSync } from "node:fs";
import type { Hosts } from "../../core/host/contract";
import { resolveLocalPath } from "../../core/host/local-path";
import { managedEnsembleSchema } from "../../core/migration/inputs/args";
import type { ChangeOptions, KnownInstallation } from "../../core/operations/ensemble/change-options";
import { getRestoreId } from "../../core/zookeeper/config/args";
import { parseResourceArgs } from "../lifecycle/lifecycle";
import { applyCurrentLogins, wasInstalled, type Change, type EnsembleResource } from "./change";
import { isMigrationTarget } from "./migration-role";

/** Returns the options for reviewing or applying a change. */
export function getChangeOptions(change: Change): ChangeOptions {
  const { old, desired } = change;
  // `desired.args` lacks the consumers, so the properties are parsed with the schema that has them.
  const { hosts, consumers } = parseResourceArgs(managedEnsembleSchema, desired.properties);
  const migrationRepointsConsumers = desired.onlyChecksConsumers === true;
  return {
    ...readInstallationFromState(old),
    isTarget: isMigrationTarget(desired),
    // The operation repoints these consumers when the members change, unless a migration does. It then only checks them.
    consumers,
    onlyChecksConsumers: migrationRepointsConsumers,
    previousHosts: getPreviousHosts(change, hosts),
    // A failed first installation may be removed before the change, which then has more to do than the preview saw.
    reviewed: old.neverRan ? undefined : desired.__reviewed,
  };
}

/** Returns the options for `pulumi refresh`, which has only Pulumi's state to go by. */
export function getKnownInstallation(stored: EnsembleResource): KnownInstallation {
  return { ...readInstallationFromState(stored), isTarget: isMigrationTarget(stored) };
}

/** Returns what Pulumi remembers of the installation. Unlike the journal, that survives if all hosts are rebuilt. */
function readInstallationFromState(stored: EnsembleResource): KnownInstallation {
  const hasLastUpdateSucceeded = !stored.incomplete && !stored.neverRan;
  const restoredBackup = hasLastUpdateSucceeded ? stored.args?.restoreFrom : undefined;
  return {
    // The backup in `restoreFrom` that has been restored already, as opposed to a new request for a restore.
    restoredBackupId: restoredBackup && getRestoreId(restoredBackup),
    // Tells empty hosts that have lost their data from hosts that are being installed for the first time.
    wasInstalled: wasInstalled(stored),
    // While the source is active, the data has yet to come to this ensemble.
    awaitsMigration: stored.activeSide === "source",
    // Suppose that the operator has accepted the loss of all data, and has left the token in `acceptLoss`. If the hosts are
    // rebuilt again, that token must not accept the second loss. So the next token is derived from the previous ones.
    previousLossTokens: stored.written.acceptLoss,
  };
}

/** Returns the hosts in Pulumi's state, which alone has the logins of the members that leave. */
function getPreviousHosts(change: Change, currentHosts: Hosts): Hosts | undefined {
  if (!wasInstalled(change.old)) return undefined;
  const previousArgs = applyCurrentLogins(change).args;
  return previousArgs && replaceMissingKeyFiles(previousArgs.hosts, currentHosts);
}

/**
 * The stored login of a leaving host may name another operator's key file. If that file does not exist on this machine,
 * the key file of the first current host is tried instead.
 */
function replaceMissingKeyFiles(storedHosts: Hosts, currentHosts: Hosts): Hosts {
  const privateKeyFile = Object.values(currentHosts)[0]?.connection.privateKeyFile;
  const hosts = { ...storedHosts };
  for (const [name, host] of Object.entries(storedHosts)) {
    const path = host.connection.privateKeyFile;
    const isMissing = path !== undefined && !existsSync(resolveLocalPath(path));
    if (isMissing) hosts[name] = { ...host, connection: { ...host.connection, privateKeyFile } };
  }
  return hosts;
}
