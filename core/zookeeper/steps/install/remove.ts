/**
 * Removes the installed files from a host after its server is stopped. With `removeData`, the server's data is removed
 * too.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import type { Host } from "../../../host/contract";
import { homeOf, type EnsembleArgs } from "../../config/args";
import { UNIT_PATH } from "../../config/config-files";
import { defineInstallStep } from "./define";
import { FOLDER_ARGUMENTS, REMOVED_NAMES } from "../../config/own-folders";
import { filesOn } from "../../config/security-files";
import { foreignAmong } from "../../security/check-own";
import { defineScript } from "../../../host/script";

const findMatchingScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/find-matching.sh",
).returning(({ stdout }) => stdout.split("\0").filter((path) => path !== ""));

const findRemainingScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/find-remaining.sh",
).returning((output) => output.all("remaining"));

const disableUnitScript = defineScript<{ unitPath: string }>(__dirname, "scripts/disable-unit.sh");

const removePathsScript = defineScript<{ args: readonly string[] }>(__dirname, "scripts/remove-paths.sh");

const removeEmptyDirectoriesScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/remove-empty-directories.sh",
);

interface Removed {
  /** Paths that are removed recursively. */
  readonly paths: readonly string[];
  /**
   * Directories from which only the entries that match `names` are removed. A directory that ends up empty is removed
   * too.
   */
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
    const paths = await pathsOf(host, await ownOf(host, installed));
    const left = (await host.query(findRemainingScript, { args: paths })).join(", ");
    return { done: left === "", found: left === "" ? "nothing is left" : `${left} left` };
  },
  async apply({ host, installed }) {
    const { paths, folders } = await ownOf(host, installed);
    const unit = paths.includes(UNIT_PATH);
    if (unit) await host.exec(disableUnitScript, { unitPath: UNIT_PATH });
    await host.exec(
      removePathsScript,
      { args: await pathsOf(host, { paths, folders }) },
      { timeoutMs: 120_000 },
    );
    // The directories may be nested, so the longest path is removed first.
    const emptied = folders.map(({ path }) => path).sort((a, b) => b.length - a.length);
    if (emptied.length > 0) await host.exec(removeEmptyDirectoriesScript, { args: emptied });
    if (unit) await host.run(["systemctl", "daemon-reload"]);
  },
});

/**
 * Lists what to remove, except the paths in `files` that belong to others. A failed update may have left such a path in
 * the arguments.
 */
async function ownOf(host: Host, installed: EnsembleArgs): Promise<Removed> {
  const { paths, folders } = removedOf(installed, host.name);
  const foreign = await foreignAmong(host, installed);
  return { paths: paths.filter((path) => !foreign.includes(path)), folders };
}

async function pathsOf(host: Host, { paths, folders }: Removed): Promise<string[]> {
  const pairs = folders.flatMap(({ path, names }) => names.flatMap((name) => [path, name]));
  const found = pairs.length > 0 ? await host.query(findMatchingScript, { args: pairs }) : [];
  return [...new Set([...paths, ...found])];
}
