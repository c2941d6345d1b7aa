/** Runs the Pulumi CLI that the user's shell would run. */
import { execFile, spawnSync, type SpawnSyncOptions } from "node:child_process";
import { delimiter } from "node:path";

export function runPulumi(args: readonly string[], options: SpawnSyncOptions) {
  return spawnSync("pulumi", args, { ...options, encoding: "utf8", env: buildEnvironment() });
}

interface PulumiOutput {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
  /** Set if the CLI could not be run. */
  readonly error?: Error;
}

const MAX_OUTPUT_BYTES = 2 ** 30;

/** Like {@link runPulumi}, without input. Timers keep firing meanwhile, so a slow backend does not stop the heartbeat. */
export function runPulumiAsync(args: readonly string[]): Promise<PulumiOutput> {
  return new Promise((resolve) => {
    const options = { env: buildEnvironment(), maxBuffer: MAX_OUTPUT_BYTES };
    const child = execFile("pulumi", args, options, (error, stdout, stderr) => {
      // The error's code is a name such as ENOENT, unless it is the CLI's own exit code.
      const hasRun = typeof error?.code !== "string";
      resolve({ status: child.exitCode, stdout, stderr, error: hasRun ? undefined : error });
    });
    child.stdin?.end();
  });
}

/**
 * Moves node_modules/.bin to the end of PATH, because npx puts it first and its `pulumi` would download a second CLI.
 */
function buildEnvironment(): NodeJS.ProcessEnv {
  const isPackageBin = (directory: string) => /node_modules[\\/]\.bin$/.test(directory);
  const directories = (process.env.PATH ?? "").split(delimiter);
  const userDirectories = directories.filter((directory) => !isPackageBin(directory));
  const PATH = [...userDirectories, ...directories.filter(isPackageBin)].join(delimiter);
  return { ...process.env, PATH };
}
