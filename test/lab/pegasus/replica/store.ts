/**
 * The replicas on a replica server's own disk: `<data_dir>/replica/reps/<app>.<partition>.pegasus/stand-in.json`. Each
 * replica has its own directory, like on the real servers, so that a test can lose a partition by removing directories.
 */
import { mkdirSync, readFileSync, readdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { StoredReplica } from "../server/protocol";

const FILE = "stand-in.json";

export class ReplicaStore {
  private readonly folder: string;

  constructor(dataDir: string) {
    this.folder = join(dataDir, "replica", "reps");
    mkdirSync(this.folder, { recursive: true });
  }

  /** Loads all readable replicas. A directory without its file counts as a lost replica. */
  load(): readonly StoredReplica[] {
    return readdirSync(this.folder)
      .filter((name) => name.endsWith(".pegasus"))
      .flatMap((name) => {
        try {
          return [JSON.parse(readFileSync(join(this.folder, name, FILE), "utf8")) as StoredReplica];
        } catch {
          return [];
        }
      });
  }

  /** Replaces the file atomically, so that a power cut leaves the previous state intact. Pegasus stores no envs. */
  save(replica: StoredReplica): void {
    const directory = join(this.folder, `${replica.gpid}.pegasus`);
    mkdirSync(directory, { recursive: true });
    writeFileSync(
      join(directory, `.${FILE}`),
      JSON.stringify({ ...replica, app: { ...replica.app, envs: {} } }),
    );
    renameSync(join(directory, `.${FILE}`), join(directory, FILE));
  }
}
