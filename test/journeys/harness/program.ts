/** A Pulumi program outside this checkout, run by the real CLI with its own state. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { findAssets } from "../../../lab/assets";
import { QUICK_START } from "../../../lab/pulumi";
import { capture, must, type Output } from "../../../lab/shell";

/**
 * Creates an empty stack of the program in `folder`.
 * @param path folders that come first on PATH
 * @returns a function that runs `pulumi` with the given arguments
 */
export async function programIn(
  folder: string,
  ...path: string[]
): Promise<(...args: string[]) => Promise<Output>> {
  const home = join(folder, "home");
  mkdirSync(home);
  const env = [
    ...Object.entries(QUICK_START).map(([name, value]) => `${name}=${value}`),
    `PATH=${[...path, findAssets().pulumiBin, process.env.PATH].join(":")}`,
    `PULUMI_HOME=${home}`,
    `PULUMI_BACKEND_URL=file://${home}`,
    "PULUMI_CONFIG_PASSPHRASE=elsewhere",
    "PULUMI_SKIP_UPDATE_CHECK=true",
  ];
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
