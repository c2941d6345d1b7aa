/**
 * The operations of `ZooKeeperMonitoring`: writes the monitoring files for both sides of a migration to a local directory, and
 * delivers them to the Prometheus host if there is one. The files say what the alerts expect of each side (`monitoring-content.ts`),
 * so they are delivered after the move.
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
import {
  chooseRoles,
  getRequestedStage,
  toMonitoringContent,
  type MigrationStage,
  type Roles,
} from "./monitoring-content";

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
  const migration = args.migration.finalized ? undefined : await tryDiscovering(args);
  // Without the journal, the arguments alone decide, and no owner is recorded.
  if (!migration)
    return publishFiles(args, chooseRoles(args.migration, getRequestedStage(args.migration)), caller);

  return withMigrationRuntime(migration, async (opened) => {
    const isRolledBack = await hasRollbackStoppedTarget(opened, migration);
    const stage: MigrationStage = isRolledBack ? "rolled back" : getRequestedStage(args.migration);
    const delivery = await publishFiles({ ...args, migration }, chooseRoles(args.migration, stage), caller);
    await tryRecordingOwner(opened, migration, caller);
    return delivery;
  });
}

/**
 * Deletes the resource: rewrites the files for the rollback that `pulumi destroy` runs next. Removing the files would break
 * Prometheus' main configuration, which names them.
 */
export async function resetMonitoringToSource(args: MonitoringArguments, caller: Caller): Promise<void> {
  if (args.migration.finalized)
    return caller.log("the migration is finalized: its monitoring stays as it is");
  const migration = await tryDiscovering(args);
  const entries = migration ? await tryReadingJournal(migration) : [];
  const otherOwner = findOtherOwner(entries, "monitoring", caller);
  if (otherOwner !== undefined) return caller.log(formatPreviousOwnerMessage("monitoring", otherOwner));

  const roles = chooseRoles(args.migration, "destroyed");
  await publishFiles({ ...args, migration: migration ?? args.migration }, roles, caller);
}

/** @returns undefined if the discovery fails, because monitoring must be deliverable while the ZooKeeper hosts are unreachable */
function tryDiscovering(args: MonitoringArguments): Promise<MigrationArgs | undefined> {
  return discoverMigration(args.migration).catch(ignoreUserError);
}

/** False if the journal cannot be read, which keeps the target's availability alerts on. */
async function hasRollbackStoppedTarget(opened: RuntimeContext, migration: MigrationArgs): Promise<boolean> {
  if (migration.active === "target") return false;
  const history = await readMigrationHistory(opened, migration).catch(ignoreUserError);
  if (!history) return false;
  if (isManaged(migration.target)) return isAbandonedByRollback(migration.target, history);
  // The source is active here. If an existing target still holds the data of a finished migration, that migration must have
  // been rolled back. The target then stays stopped until `pulumi destroy` hands it back.
  return holdsCopy(history);
}

/** The files are delivered by now, so a failure to record their owner does not fail the update. */
async function tryRecordingOwner(opened: RuntimeContext, args: MigrationArgs, caller: Caller): Promise<void> {
  const recording = withSessionOnHosts({ opened, args, caller }, (session) => session.own("monitoring"));
  await recording.catch(ignoreUserError);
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
  const localDirectory = args.files;
  await writeLocalFiles(localDirectory, files);

  // The argument `host` is a map of hosts with a single entry.
  const { host: hosts, directory, config, promtool, reload } = args;
  const [hostName] = hosts ? listHostNames(hosts) : [];
  if (!hosts || hostName === undefined) return { changed: [] };
  return withRuntime({ migration: getMonitoringId(args), hosts: [hosts] }, async (runtime) => {
    const delivery = await deliverMonitoring(runtime.host(hostName), files, {
      directory,
      config,
      promtool,
      reload,
    });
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
