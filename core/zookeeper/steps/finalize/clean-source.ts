/** Removes the old ensemble's data from one of its hosts, if the user asked for it. The server stays disabled. */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineServerStep } from "../definition/define-step";
import type { Server } from "../../server/ensemble";
import { NO_LOG_PATTERN, BACKUP_NAME_REGEX, BACKUP_PREFIX } from "../../protocol/files/file-name";
import { PATIENCE_MS } from "../../server/stopped";
import { look } from "../../../host/look";
import { SAFE_PATHS } from "../../../host/safe-paths";

export function cleanSourceStep(server: Server): Step {
  return cleanSource.step({ server }, { id: `clean ${server.name}`, params: {}, pointOfNoReturn: true });
}

export const cleanSource = defineServerStep({
  kind: "zk.cleanSource",
  role: "cleanup",
  params: z.object({}),
  describe: ({ server: { folders } }) => ({
    action: `remove the old ensemble's data: version-2 and our ${BACKUP_PREFIX}… in ${[...new Set([folders.data, folders.log])].join(" and ")}`,
  }),
  async observe({ server }) {
    const paths = await listSourceData(server);
    return { done: paths.length === 0, found: paths.join(", ") || "no data" };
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
    await host.script(REMOVE_DATA, [folders.data, folders.log]);
  },
});

/** The directories whose content {@link cleanSource} would delete on that server's host, sorted. */
export async function listSourceData({ host, folders }: Server): Promise<string[]> {
  const found = await look(host, LIST_DATA, { args: [folders.data, folders.log] });
  return [...new Set(found("data"))].sort();
}

/**
 * Shell functions that apply an action of `find` to what is deleted: `find_backups DIR ACTION` to our backups in a data
 * directory, and `find_content DIR ACTION` to the entries of a `version-2`, except those that disable the server.
 */
const FIND_DATA = `
find_backups() { at=$1; shift; find -H "$at" -mindepth 1 -maxdepth 1 ! -type f -regextype posix-extended -regex '.*/${BACKUP_NAME_REGEX}' "$@"; }
find_content() { at=$1; shift; find -H "$at" -mindepth 1 -maxdepth 1 ! -name '${NO_LOG_PATTERN}' "$@"; }`;

/** $1 dataDir $2 dataLogDir. They and their `version-2` may be symbolic links. */
const LIST_DATA = `
${FIND_DATA}
for dir in "$1" "$2"; do
  [ ! -d "$dir" ] || find_backups "$dir" -printf 'data=%p\\n' || exit 1
  [ ! -d "$dir/version-2" ] || find_content "$dir/version-2" -printf 'data=%H\\n' -quit || exit 1
done`;

/** Same arguments. `version-2` itself stays if it disables the server, or is a link or a mount point. */
const REMOVE_DATA = `
${SAFE_PATHS}
${FIND_DATA}
set -e
for dir in "$1" "$2"; do
  [ -d "$dir" ] || continue
  if [ -d "$dir/version-2" ]; then enter_dir "$dir/version-2"; find_content . -exec rm -rf {} +; fi
  enter_dir "$dir"
  find_backups . -exec rm -rf {} +
  rmdir version-2 2>/dev/null || :
done`;
