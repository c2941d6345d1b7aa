/**
 * Backs up the `version-2` folders of a stopped server, and restores them. Both rename, so they are instant and need no
 * space. A folder that is replaced is deleted only if it has no transaction log: then no server has taken a write in it.
 */
import type { Host } from "../../../host/contract";
import { BACKUP_PREFIX } from "../../protocol/files/file-name";
import type { Folders } from "./data-directory";
import { defineScript } from "../../../host/script";

export interface Backup extends Folders {
  /** The run that makes it. The folders are called `version-2.aside-RUN`. */
  readonly run: string;
}

/** Leaves empty folders. If the run has a backup already, that one stays. */
export async function backUp(host: Host, backup: Backup): Promise<void> {
  await host.exec(backUpScript, toParams(backup));
}

/** Does nothing if there is no backup. */
export async function restore(host: Host, backup: Backup): Promise<void> {
  await host.exec(restoreScript, toParams(backup));
}

/** Whether there is a backup that was not restored. Then `version-2` does not hold the server's own data. */
export async function hasBackup(host: Host, backup: Backup): Promise<boolean> {
  return host.query(hasBackupScript, toParams(backup));
}

/** @returns `empty` if the folders are as {@link backUp} leaves them, or else what was found */
export async function observeBackup(host: Host, backup: Backup): Promise<string> {
  return host.query(observeBackupScript, toParams(backup));
}

type BackupParams = Folders & { readonly backup: string };

export const backUpScript = defineScript<BackupParams>(__dirname, "scripts/back-up.sh");
export const restoreScript = defineScript<BackupParams>(__dirname, "scripts/restore.sh");
export const hasBackupScript = defineScript<BackupParams>(__dirname, "scripts/has-backup.sh").returning(
  (output) => output.has("backup"),
);
export const observeBackupScript = defineScript<BackupParams>(
  __dirname,
  "scripts/observe-backup.sh",
).returning(({ stdout }) => stdout.trim());

function toParams({ dataDir, dataLogDir, run }: Backup): BackupParams {
  return { dataDir, dataLogDir, backup: `${BACKUP_PREFIX}${run}` };
}
