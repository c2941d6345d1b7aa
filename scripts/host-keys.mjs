/**
 * `npm run host-keys`: prints the public keys of all hosts of the selected stack, through their jump hosts, as lines
 * for known_hosts. `npm run host-keys -- --stack production` for another stack. See stacks/host-keys.ts.
 */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";
import { runMain } from "./setup.mjs";
import { SetupError } from "./setup/steps.mjs";

await runMain(async () => {
  const program = join(CHECKOUT, "dist/stacks/host-keys.js");
  if (!existsSync(program)) throw new SetupError("dist/ is not there. Run: npm run build");
  const argv = ["config", "--json", "--show-secrets", ...process.argv.slice(2)];
  const { error, status, stdout } = spawnSync("pulumi", argv, {
    cwd: CHECKOUT,
    encoding: "utf8",
    // Use the user's own Pulumi CLI, not the launcher that npm puts first on PATH.
    env: { ...process.env, PATH: getUserPath() },
    stdio: ["inherit", "pipe", "inherit"],
  });
  if (error) throw new SetupError(`pulumi cannot be run: ${error.message}. Install it, see README.md.`);
  if (status !== 0) throw new SetupError("pulumi config failed, for the reason above.");
  const texts = Object.entries(JSON.parse(stdout)).map(([key, { value }]) => [key.split(":")[1], value]);
  const { printHostKeys } = createRequire(import.meta.url)(program);
  const succeeded = await printHostKeys(Object.fromEntries(texts), console.log);
  process.exitCode = succeeded ? 0 : 1;
});

function getUserPath() {
  const directories = (process.env.PATH ?? "").split(delimiter);
  return directories.filter((directory) => !directory.includes("node_modules")).join(delimiter);
}
