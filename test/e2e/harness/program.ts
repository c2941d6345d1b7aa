/** A Pulumi program outside this checkout, run by the real CLI with its own state. */
import { mkdirSync } from "node:fs";
import { buildPulumiEnvironment, getPulumiDirectories } from "../../lab/pulumi";
import { runAndCapture, runOrThrow, type Output } from "../../lab/shell";

/**
 * Creates an empty stack for the Pulumi program in `directory`.
 * @param path directories to prepend to PATH
 * @returns a function that runs `pulumi` with the given arguments
 */
export async function initProgramStack(
  directory: string,
  ...path: string[]
): Promise<(...args: string[]) => Promise<Output>> {
  for (const pulumiDirectory of Object.values(getPulumiDirectories(directory))) mkdirSync(pulumiDirectory);
  const env = Object.entries(buildPulumiEnvironment(directory, path)).map(
    ([name, value]) => `${name}=${value}`,
  );
  const buildPulumiCommand = (args: readonly string[]) => [
    "env",
    ...env,
    "pulumi",
    ...["--cwd", directory, "--non-interactive", "--color", "never"],
    ...args,
  ];
  await runOrThrow(buildPulumiCommand(["stack", "init", "test"]));
  return (...args) => runAndCapture(buildPulumiCommand(args));
}
