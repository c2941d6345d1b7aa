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
    ...describeLastUpdate(old),
    isTarget: isMigrationTarget(desired),
    consumers,
    // The input `keepsConsumers` means that a migration keeps the task of repointing them.
    onlyChecksConsumers: desired.keepsConsumers === true,
    keepsLogDir: reliesOnDefaultLogDir(change),
    previousHosts: getPreviousHosts(change, hosts),
  };
}

/** Returns the options for `pulumi refresh`, which has only Pulumi's state to go by. */
export function getKnownInstallation(stored: EnsembleResource): KnownInstallation {
  return { ...describeLastUpdate(stored), isTarget: isMigrationTarget(stored) };
}

/**
 * If all hosts were rebuilt, they are empty and have no journal. Only these values then tell an ensemble that has lost its
 * data from an ensemble that is being installed for the first time.
 */
function describeLastUpdate(stored: EnsembleResource): KnownInstallation {
  const hasLastUpdateSucceeded = !stored.incomplete && !stored.neverRan;
  const restoredBackup = hasLastUpdateSucceeded ? stored.args?.restoreFrom : undefined;
  return {
    restoredBackupId: restoredBackup && getRestoreId(restoredBackup),
    wasInstalled: wasInstalled(stored),
    // While the source is active, the data has yet to come to this ensemble.
    awaitsMigration: stored.activeSide === "source",
    // If the hosts are rebuilt twice, both losses look the same, and the first consent would accept the second loss too.
    // So the token for a new loss also hashes the tokens that were accepted before.
    previousLossTokens: stored.written.acceptLoss,
  };
}

/**
 * `logDir` has the servers' own log files, and not the transaction logs. If the user has never set it, the servers must go
 * on logging where they do, so a change is refused if today's default is another directory. A user who removes `logDir`
 * from the arguments, by contrast, asks for the default.
 */
function reliesOnDefaultLogDir({ old, desired }: Change): boolean {
  return desired.written.logDir === undefined && old.written.logDir === undefined;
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
