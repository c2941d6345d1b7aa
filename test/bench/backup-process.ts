/** A process that makes one backup for `backup.ts`, and reports its time and its own peak memory. */
import type { Connection } from "../../core/host/contract";
import { openHost } from "../../core/host/ssh";
import { writeBackup } from "../../core/zookeeper/backup/backup-file";
import { toEnsemble } from "../../core/zookeeper/server/build-ensemble";

export interface BackupJob {
  readonly connection: Connection;
  readonly dataDir: string;
  readonly clientPort: number;
  readonly file: string;
}

export interface BackupReport {
  readonly znodes: number;
  /** From the SSH login until the file is verified. */
  readonly seconds: number;
  /** Peak resident set size from the kernel, including all of Node and the on-the-fly TypeScript compiler. */
  readonly peakMb: number;
}

async function measureBackup({ connection, dataDir, clientPort, file }: BackupJob): Promise<BackupReport> {
  const began = performance.now();
  const hosts = { zk1: { connection, sudo: false } };
  const host = await openHost("zk1", hosts.zk1);
  const ensemble = toEnsemble("source", { hosts, clientPort, dataDir, dataLogDir: dataDir });
  const { tree } = await writeBackup(ensemble.withHosts({ hostNames: ["zk1"], host: () => host }), file, {
    log: () => undefined,
  });
  const seconds = (performance.now() - began) / 1000;
  return { znodes: tree.znodes, seconds, peakMb: Math.round(process.resourceUsage().maxRSS / 1024) };
}

process.once("message", (job: BackupJob) => {
  void measureBackup(job).then((report) => process.send?.(report, () => process.exit(0)));
});
