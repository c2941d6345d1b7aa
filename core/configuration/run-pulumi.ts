/** Runs the Pulumi CLI that the user's shell would run. */
import { spawnSync, type SpawnSyncOptions } from "node:child_process";
import { delimiter } from "node:path";

/**
 * Moves node_modules/.bin to the end of PATH, because npx puts it first and its `pulumi` would download a second CLI.
 */
export function runPulumi(args: readonly string[], options: SpawnSyncOptions) {
  const getPathSortRank = (directory: string) => Number(/node_modules[\\/]\.bin$/.test(directory));
  const PATH = (process.env.PATH ?? "")
    .split(delimiter)
    .sort((a, b) => getPathSortRank(a) - getPathSortRank(b))
    .join(delimiter);
  return spawnSync("pulumi", args, { ...options, encoding: "utf8", env: { ...process.env, PATH } });
}
