/** Removes what was installed on a host, after its server is stopped. Removes its data too, if that is asked for. */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import type { Host } from "../../../host/contract";
import { homeOf, type EnsembleArgs } from "../../config/args";
import { UNIT_PATH } from "../../config/config-files";
import { defineInstallStep } from "./define";
import { FOLDER_ARGUMENTS, REMOVED_NAMES } from "../../config/own-folders";
import { filesOn } from "../../config/security-files";
import { foreignAmong } from "../../security/check-own";
import { SAFE_PATHS } from "../../../host/safe-paths";

interface Removed {
  /** Removed with everything in them. */
  readonly paths: readonly string[];
  /** Only what matches these expressions is removed from each, and then the folder if it is empty. */
  readonly folders: readonly { readonly path: string; readonly names: readonly string[] }[];
}

function removedOf(installed: EnsembleArgs, name: string): Removed {
  const folders = FOLDER_ARGUMENTS.map((one) => ({ path: installed[one], names: REMOVED_NAMES[one] }));
  return {
    paths: [
      homeOf(installed),
      ...filesOn(installed.files, name).map(({ path }) => path),
      ...(installed.service === "systemd" ? [UNIT_PATH] : []),
    ],
    folders: installed.removeData ? folders : [],
  };
}

export function removeStep(installed: EnsembleArgs, name: string): Step {
  return remove.step({ installed }, { id: `remove ${name}`, host: name, params: {} });
}

export const remove = defineInstallStep({
  kind: "zk.remove",
  role: "cleanup",
  params: z.object({}),
  describe({ installed, hostName }) {
    const removed = removedOf(installed, hostName);
    const folders = [...new Set(removed.folders.map(({ path }) => path))];
    const data = folders.length > 0 ? `, and ZooKeeper's files in ${folders.join(", ")}` : "";
    return { action: `remove ${removed.paths.join(", ")}${data}` };
  },
  async observe({ host, installed }) {
    const { stdout } = await host.script(LEFT, await pathsOf(host, await ownOf(host, installed)));
    const left = stdout.trim().replaceAll("\n", ", ");
    return { done: left === "", found: left === "" ? "nothing is left" : `${left} left` };
  },
  async apply({ host, installed }) {
    const { paths, folders } = await ownOf(host, installed);
    const unit = paths.includes(UNIT_PATH);
    // An ensemble that was only partly created or removed may have no unit.
    if (unit) await host.script('[ ! -e "$1" ] || systemctl disable zookeeper', [UNIT_PATH]);
    await host.script(REMOVE, await pathsOf(host, { paths, folders }), { timeoutMs: 120_000 });
    // One may lie in another, so the longest comes first.
    const emptied = folders.map(({ path }) => path).sort((a, b) => b.length - a.length);
    if (emptied.length > 0) await host.script(REMOVE_IF_EMPTY, emptied);
    if (unit) await host.script("systemctl daemon-reload");
  },
});

/** A failed update may have left a path in `files` that was refused. */
async function ownOf(host: Host, installed: EnsembleArgs): Promise<Removed> {
  const { paths, folders } = removedOf(installed, host.name);
  const foreign = await foreignAmong(host, installed);
  return { paths: paths.filter((path) => !foreign.includes(path)), folders };
}

async function pathsOf(host: Host, { paths, folders }: Removed): Promise<string[]> {
  const pairs = folders.flatMap(({ path, names }) => names.flatMap((name) => [path, name]));
  const found = pairs.length > 0 ? (await host.script(MATCHING, pairs)).stdout.split("\0") : [];
  return [...new Set([...paths, ...found.filter((path) => path !== "")])];
}

/** Pairs of a folder and an extended regular expression for names. The folder may be a link. */
const MATCHING = `
while [ $# -gt 0 ]; do
  [ ! -d "$1" ] || find -H "$1" -mindepth 1 -maxdepth 1 -regextype posix-extended -regex ".*/($2)" -print0 || exit 1
  shift 2
done`;

/** A mount point stays when its data is removed. So a folder counts as gone once no file is in it. */
const HOLDS_FILES = `holds_files() { [ -n "$(find "$1" ! -type d -print -quit 2>/dev/null)" ]; }`;

const LEFT = `
${HOLDS_FILES}
for path in "$@"; do
  ! holds_files "$path" || echo "$path"
done`;

/** rm empties a mount point, and then fails with "Device or resource busy". That is no error here. */
const REMOVE = `
${SAFE_PATHS}
${HOLDS_FILES}
for path in "$@"; do
  remove_path "$path" || ! holds_files "$path" || exit 1
done`;

const REMOVE_IF_EMPTY = `
${SAFE_PATHS}
for path in "$@"; do
  (enter_dir "$(dirname "$path")"; rmdir "./$(basename "$path")") 2>/dev/null
done
true`;
