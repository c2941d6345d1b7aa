/** Directories and files that a migration keeps on every host that it changes. */
import type { Host } from "../host/contract";
import { defineScript } from "../host/script";

/** Holds everything that this package leaves on a host, except for what it installs. */
export const STATE_FOLDER = "/var/lib/pulumi-zookeeper";

/** The file of the host lock, which names the run that may change the host. See `ssh/host-lock.ts`. */
export const TURN_FILE = `${STATE_FOLDER}/turn`;

/** The directory of one migration. It holds the journal and the originals of the edited files. */
export function folderOf(migration: string): string {
  return `${STATE_FOLDER}/${migration}`;
}

export const makePrivateDirectory = defineScript<{ path: string }>(
  __dirname,
  "scripts/make-private-directory.sh",
);

/** Creates the migration's directory, which a host without a journal may not have yet. */
export async function makeFolder(host: Host, migration: string): Promise<string> {
  const folder = folderOf(migration);
  await host.exec(makePrivateDirectory, { path: folder });
  return folder;
}

/** Written to every server of the target when a migration is finalized. Such an ensemble is never removed. */
export const FINALIZED_MARK = `${STATE_FOLDER}/finalized.json`;
