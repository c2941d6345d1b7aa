/**
 * The operations of `ZooKeeperMonitoring`: writes the monitoring files for both sides of a migration to a local directory, and
 * delivers them to the Prometheus host if there is one. The files say what the alerts expect of each side (`monitoring-content.ts`),
 * so they are delivered after the move.
 *
 * The migration's arguments appear in two forms: as the operator has _written_ them, and as _discovered_, that is, completed from the
 * hosts. The _roles_, which say whether each side should be serving, always follow from the written form, as they do in the preview.
 * The journal can be opened only with the discovered form, which the files' content also uses if it is available.
 *
 * When the resource is renamed or replaced, Pulumi creates the new resource and then deletes the old one. That deletion must not
 * overwrite the new resource's files. So each delivery records its resource in the journal as the _owner_ of the files, and a
 * deletion does nothing if they have another owner.
 */
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { listHostNames } from "../../arguments/hosts";
import { MigrationError } from "../../engine/errors";
import type { Entry } from "../../engine/journal";
import type { Progress } from "../../engine/progress";
import { discoverMigration } from "../../migration/discovery/discover";
import type { MigrationArgs } from "../../migration/inputs/args";
import { getMigrationId } from "../../migration/inputs/migration-id";
import { isAbandonedByRollback } from "../../migration/ownership/abandoned-ensemble";
import { withMigrationRuntime, withSessionOnHosts } from "../../migration/session/open";
import { findOtherOwner, formatPreviousOwnerMessage } from "../../migration/session/owner";
import type { Caller } from "../../migration/session/progress";
import { readMigrationEntries, readMigrationHistory } from "../../migration/session/read-journal";
import { withRuntime } from "../../migration/session/runtime";
import { holdsCopy } from "../../migration/state/custody";
import { listMonitoringGaps } from "../../monitoring/args";
import { deliverMonitoring } from "../../monitoring/deliver";
import { buildMonitoringFiles, type MonitoringFile } from "../../monitoring/files";
import { isManaged } from "../../zookeeper/config/target";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { MonitoringArguments } from "./monitoring-args";
import { chooseRoles, getRequestedStage, toMonitoringContent, type Roles } from "./monitoring-content";

interface Delivery {
  /** The files that have changed on the Prometheus host. */
  readonly changed: readonly string[];
}

export function getMonitoringId({ migration }: MonitoringArguments): string {
  return `${getMigrationId(migration)}-monitoring`;
}

/**
 * Returns the files to deliver, and what the alerts cannot see.
 * @throws Refusal if a rule would not work with these arguments
 */
export function reviewMonitoring(args: MonitoringArguments): {
  readonly files: readonly MonitoringFile[];
  readonly unwatched: readonly string[];
} {
  const content = toMonitoringContent(args, chooseRoles(args.migration, getRequestedStage(args.migration)));
  return { files: buildMonitoringFiles(content), unwatched: listMonitoringGaps(content) };
}

/** Creates or updates the resource: delivers the files, and records the calling resource as their owner. */
export async function ensureMonitoring(args: MonitoringArguments, caller: Caller): Promise<Delivery> {
  const written = args.migration;
  const requestedStage = getRequestedStage(written);
  // The old hosts of a finalized migration may be gone, so no discovery is tried.
  const discovered = written.finalized ? undefined : await tryDiscovering(args);
  // Without a discovery the journal cannot be opened. The written arguments alone then decide, and no owner is recorded.
  if (!discovered) return publishFiles(args, chooseRoles(written, requestedStage), caller);

  return withMigrationRuntime(discovered, async (runtime) => {
    const isRolledBack = await hasRollbackStoppedTarget(runtime, discovered);
    const roles = chooseRoles(written, isRolledBack ? "rolled back" : requestedStage);
    const delivery = await publishFiles({ ...args, migration: discovered }, roles, caller);
    await tryRecordingOwner(runtime, discovered, caller);
    return delivery;
  });
}

/**
 * Deletes the resource: rewrites the files for the rollback that `pulumi destroy` runs next. Removing the files would break
 * Prometheus' main configuration, which names them.
 */
export async function resetMonitoringToSource(args: MonitoringArguments, caller: Caller): Promise<void> {
  const written = args.migration;
  if (written.finalized) return caller.log("the migration is finalized: its monitoring stays as it is");
  const discovered = await tryDiscovering(args);
  const entries = discovered ? await tryReadingJournal(discovered) : [];
  const otherOwner = findOtherOwner(entries, "monitoring", caller);
  if (otherOwner !== undefined) return caller.log(formatPreviousOwnerMessage("monitoring", otherOwner));

  const roles = chooseRoles(written, "destroyed");
  await publishFiles({ ...args, migration: discovered ?? written }, roles, caller);
}

/** @returns undefined if the discovery fails, because monitoring must be deliverable while the ZooKeeper hosts are unreachable */
function tryDiscovering(args: MonitoringArguments): Promise<MigrationArgs | undefined> {
  return discoverMigration(args.migration).catch(ignoreUserError);
}

/** False if the journal cannot be read, which keeps the target's availability alerts on. */
async function hasRollbackStoppedTarget(runtime: RuntimeContext, migration: MigrationArgs): Promise<boolean> {
  if (migration.active === "target") return false;
  const history = await readMigrationHistory(runtime, migration).catch(ignoreUserError);
  if (!history) return false;
  if (isManaged(migration.target)) return isAbandonedByRollback(migration.target, history);
  // After a rollback, an existing target keeps the migrated data, and stays stopped until `pulumi destroy` hands it back to its owner.
  const hasTargetMigratedData = holdsCopy(history);
  return hasTargetMigratedData;
}

/** The files are delivered by now, so a failure to record their owner does not fail the update. */
async function tryRecordingOwner(
  runtime: RuntimeContext,
  migration: MigrationArgs,
  caller: Caller,
): Promise<void> {
  const options = { opened: runtime, args: migration, caller };
  await withSessionOnHosts(options, (session) => session.own("monitoring")).catch(ignoreUserError);
}

/** @returns no entries if the journal cannot be read */
async function tryReadingJournal(migration: MigrationArgs): Promise<readonly Entry[]> {
  const reading = withMigrationRuntime(migration, (runtime) => readMigrationEntries(runtime, migration));
  return (await reading.catch(ignoreUserError)) ?? [];
}

/** Swallows an expected failure, such as an unreachable host, but not a bug. */
function ignoreUserError(error: unknown): undefined {
  if (!(error instanceof MigrationError)) throw error;
}

/**
 * Writes the files locally, and delivers them to the Prometheus host if the arguments name one.
 * @throws Refusal when promtool refuses them. The previous files are then restored.
 */
async function publishFiles(args: MonitoringArguments, roles: Roles, progress: Progress): Promise<Delivery> {
  const files = buildMonitoringFiles(toMonitoringContent(args, roles));
  const { files: localDirectory } = args;
  await writeLocalFiles(localDirectory, files);
  return deliverToPrometheus(args, files, progress);
}

async function deliverToPrometheus(
  args: MonitoringArguments,
  files: readonly MonitoringFile[],
  progress: Progress,
): Promise<Delivery> {
  // Like every argument that names hosts, `host` maps names to connections. It is absent, or has a single entry.
  const { host: hostMap, directory, config, promtool, reload } = args;
  const [hostName] = listHostNames(hostMap ?? {});
  if (!hostMap || hostName === undefined) return { changed: [] };

  const prometheus = { directory, config, promtool, reload };
  return withRuntime({ migration: getMonitoringId(args), hosts: [hostMap] }, async (runtime) => {
    const delivery = await deliverMonitoring(runtime.host(hostName), files, prometheus);
    progress.log(formatDelivery(hostName, delivery));
    return delivery;
  });
}

async function writeLocalFiles(directory: string, files: readonly MonitoringFile[]): Promise<void> {
  for (const { path, content } of files) {
    const localPath = join(resolve(directory), path);
    await mkdir(dirname(localPath), { recursive: true });
    await writeFile(localPath, content);
  }
}

function formatDelivery(hostName: string, { changed }: Delivery): string {
  if (changed.length === 0) return `${hostName}  monitoring files unchanged, checked and reloaded`;
  return `${hostName}  ${changed.join(", ")}: delivered, checked and reloaded`;
}
