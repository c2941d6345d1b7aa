/** A Pulumi program outside this checkout, run by the real CLI with its own state. */
import { mkdirSync } from "node:fs";
import { pulumiEnvironment, pulumiFolders } from "../../lab/pulumi";
import { capture, must, type Output } from "../../lab/shell";

/**
 * Creates an empty stack for the Pulumi program in `directory`.
 * @param path directories to prepend to PATH
 * @returns a function that runs `pulumi` with the given arguments
 */
export async function programIn(
  folder: string,
  ...path: string[]
): Promise<(...args: string[]) => Promise<Output>> {
  for (const one of Object.values(pulumiFolders(folder))) mkdirSync(one);
  const env = Object.entries(pulumiEnvironment(folder, path)).map(([name, value]) => `${name}=${value}`);
  const command = (args: readonly string[]) => [
    "env",
    ...env,
    "pulumi",
    ...["--cwd", folder, "--non-interactive", "--color", "never"],
    ...args,
  ];
  await must(command(["stack", "init", "test"]));
  return (...args) => capture(command(args));
}
