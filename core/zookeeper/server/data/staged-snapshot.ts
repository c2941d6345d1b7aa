/**
 * Replaces the data of a stopped server with one snapshot, in two steps. The snapshot is first staged: written beside
 * `version-2`, where ZooKeeper ignores it. That is the slow part. It then takes the place of the server's data, which is backed up
 * (`backup.ts`).
 */
import type { Host } from "../../../host/contract";
import { removePath } from "../../../host/safe-paths";
import { defineScript } from "../../../host/script";
import { backUpScript, toBackupParams, type ServerDisk } from "./backup";
import type { DataDirectories } from "./data-directory";
import { writeToHosts } from "./write-to-servers";

const STAGED_SNAPSHOT = ".pulumi-zookeeper-older-data";

export async function stageSnapshot(
  hosts: readonly Host[],
  { dataDir, dataLogDir }: DataDirectories,
  bytes: AsyncIterable<Buffer>,
): Promise<void> {
  const findOwner = (host: Host) => host.query(findServerOwnerScript, { dataDir, dataLogDir });
  await writeToHosts(hosts, { path: `${dataDir}/${STAGED_SNAPSHOT}`, findOwner }, bytes);
}

/**
 * Backs up `version-2`, and moves the staged snapshot into the new one. One script does both, so that an interruption does not
 * leave the server without data.
 *
 * @param run the id of the current run, which names the backup
 * @param fileName the snapshot's final name, such as `snapshot.100000050`
 */
export async function exchangeDataForStagedSnapshot(
  { host, ensemble }: ServerDisk,
  run: string,
  fileName: string,
): Promise<void> {
  await host.exec(backUpScript, {
    ...toBackupParams(ensemble, run),
    staged: STAGED_SNAPSHOT,
    snapshot: fileName,
  });
}

export function removeStagedSnapshot(host: Host, { dataDir }: DataDirectories): Promise<void> {
  return removePath(host, `${dataDir}/${STAGED_SNAPSHOT}`);
}

/** Returns the `uid:gid` that the server's files need, or root's if no owner is found. */
export const findServerOwnerScript = defineScript<DataDirectories>(
  __dirname,
  "scripts/find-server-owner.sh",
).returning(({ stdout }) => stdout.trim() || "0:0");
