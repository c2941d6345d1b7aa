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
  return {
    ...getKnownInstallation(old),
    // Overrides the stored value, because this very update may add or remove the migration.
    isTarget: isMigrationTarget(desired),
    consumers,
    // Set while a migration still repoints the consumers. The ensemble then only checks them.
    keepsConsumers: desired.keepsConsumers === true,
    // The transaction logs stay where they are if the user has never named `logDir`. A user who removes `logDir` from the
    // arguments, by contrast, asks for the default directory.
    keepsLogDir: desired.written.logDir === undefined && old.written.logDir === undefined,
    previousHosts: getPreviousHosts(change, hosts),
  };
}

/** Returns what Pulumi's state says about the last installation or update. It matters most if all hosts were rebuilt. */
export function getKnownInstallation(stored: EnsembleResource): KnownInstallation {
  const hasLastUpdateSucceeded = !stored.incomplete && !stored.neverRan;
  const restoredBackup = hasLastUpdateSucceeded ? stored.args?.restoreFrom : undefined;
  return {
    restored: restoredBackup && getRestoreId(restoredBackup),
    wasInstalled: wasInstalled(stored),
    // While the source is active, the data has yet to come to this ensemble.
    awaitsMigration: stored.activeSide === "source",
    isTarget: isMigrationTarget(stored),
    // The token for a new loss depends on the stored tokens, so that an old consent does not accept the new loss.
    storedTokens: stored.written.acceptLoss,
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
