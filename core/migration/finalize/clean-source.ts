/** Removes the old ensemble's data from one of its hosts, if the user asked for it. The server stays disabled. */
import { MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep } from "../../zookeeper/define-step";
import { NO_LOG } from "../../zookeeper/files/file-name";
import { observeStopped, PATIENCE_MS } from "../../zookeeper/service/stopped";
import type { Side } from "../../zookeeper/side";

type Args = Pick<Side, "dataDir" | "dataLogDir" | "clientPort">;

export function cleanSourceStep({ dataDir, dataLogDir, clientPort }: Side, host: string): Step {
  return cleanSource.step({
    id: `clean ${host}`,
    host,
    args: { dataDir, dataLogDir, clientPort },
    says: "remove the old ensemble's data",
    pointOfNoReturn: true,
  });
}

export const cleanSource = defineStep<Args>({
  kind: "zk.cleanSource",
  async observe({ host, args }) {
    const { stdout } = await host.script(`${DATA}\ndata -print`, [args.dataDir, args.dataLogDir]);
    return { done: stdout.trim() === "", found: stdout.trim() || "no data" };
  },
  async apply({ world, host, args }) {
    const { done, found } = await observeStopped(world, { host, port: args.clientPort }, PATIENCE_MS.preview);
    if (!done) {
      throw new MigrationError(
        `${host.name}: somebody has started the server again (${found}). Nothing was removed there. Run pulumi up again: it checks for new writes first.`,
      );
    }
    await host.script(`${DATA}\ndata -exec rm -rf {} +`, [args.dataDir, args.dataLogDir]);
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
