/**
 * Backs up and restores the `version-2` directories of a stopped server. Both operations are renames, so they are
 * instant and need no disk space. A replaced directory is deleted only if it has no transaction log, which shows that
 * it holds no writes.
 */
import type { Host } from "../../../host/contract";
import { BACKUP_PREFIX } from "../../protocol/files/file-name";
import type { DataDirectories } from "./data-directory";
import { defineScript } from "../../../host/script";

export interface Backup extends DataDirectories {
  /** Id of the run that makes the backup. The backup directories are named `version-2.aside-RUN`. */
  readonly run: string;
}

/**
 * Moves `version-2` to the backup and leaves empty directories in its place. An existing backup of the same run is
 * kept.
 */
export async function backUpVersionDirs(host: Host, backup: Backup): Promise<void> {
  await host.exec(backUpScript, toBackupScriptParams(backup));
}

/** Renames the backup back to `version-2`. Does nothing if there is no backup. */
export async function restoreVersionDirs(host: Host, backup: Backup): Promise<void> {
  await host.exec(restoreScript, toBackupScriptParams(backup));
}

/** Whether an unrestored backup exists, which means that `version-2` does not hold the server's own data. */
export async function hasBackup(host: Host, backup: Backup): Promise<boolean> {
  return host.query(hasBackupScript, toBackupScriptParams(backup));
}

/**
 * @returns `empty` if the directories are as {@link backUpVersionDirs} leaves them, and otherwise the first difference
 */
export async function observeBackup(host: Host, backup: Backup): Promise<string> {
  return host.query(observeBackupScript, toBackupScriptParams(backup));
}

type BackupParams = DataDirectories & { readonly backup: string };

export const backUpScript = defineScript<BackupParams>(__dirname, "scripts/back-up.sh");
export const restoreScript = defineScript<BackupParams>(__dirname, "scripts/restore.sh");
export const hasBackupScript = defineScript<BackupParams>(__dirname, "scripts/has-backup.sh").returning(
  (output) => output.has("backup"),
);
export const observeBackupScript = defineScript<BackupParams>(
  __dirname,
  "scripts/observe-backup.sh",
).returning(({ stdout }) => stdout.trim());

function toBackupScriptParams({ dataDir, dataLogDir, run }: Backup): BackupParams {
  return { dataDir, dataLogDir, backup: `${BACKUP_PREFIX}${run}` };
}
