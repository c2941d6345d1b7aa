/** Removes the old ensemble's data from one of its hosts, if the user asked for it. The server stays disabled. */
import { z } from "zod";
import { MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineServerStep } from "../../zookeeper/define-step";
import type { Server } from "../../zookeeper/ensemble";
import { NO_LOG } from "../../zookeeper/files/file-name";
import { PATIENCE_MS } from "../../zookeeper/service/stopped";

export function cleanSourceStep(server: Server): Step {
  return cleanSource.step({ server }, { id: `clean ${server.name}`, params: {}, pointOfNoReturn: true });
}

export const cleanSource = defineServerStep({
  kind: "zk.cleanSource",
  role: "cleanup",
  params: z.object({}),
  describe: () => ({ action: "remove the old ensemble's data" }),
  async observe({ server: { host, folders } }) {
    const { stdout } = await host.script(`${DATA}\ndata -print`, [folders.data, folders.log]);
    return { done: stdout.trim() === "", found: stdout.trim() || "no data" };
  },
  async apply({ server }) {
    const { host, folders } = server;
    const { done, found } = await server.observeStopped(PATIENCE_MS.preview);
    if (!done) {
      throw new MigrationError(
        "source-started-before-cleanup",
        `${host.name}: somebody has started the server again (${found}). Nothing was removed there. Run pulumi up again: it checks for new writes first.`,
      );
    }
    await host.script(`${DATA}\ndata -exec rm -rf {} +`, [folders.data, folders.log]);
  },
});

/**
 * $1 dataDir $2 dataLogDir, which may be symbolic links. `data ACTION` applies an action of `find` to all that is to be
 * removed. That is every version-2 and its backups, except the file that disables the server and its folder.
 */
const DATA = `
set -e
data() {
  for dir in "$data_dir" "$log_dir"; do
    [ -d "$dir" ] || continue
    find -H "$dir" -mindepth 1 -maxdepth 1 -name 'version-2?*' "$@"
    [ -d "$dir/version-2" ] || continue
    find -H "$dir/version-2" -mindepth 1 -maxdepth 1 ! -name ${NO_LOG} "$@"
    [ -e "$dir/version-2/${NO_LOG}" ] || mountpoint -q "$dir/version-2" || find "$dir/version-2" -maxdepth 0 "$@"
  done
}
data_dir=$1 log_dir=$2`;
