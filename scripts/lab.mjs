/**
 * `npm run lab -- …`: sets up the lab's dependencies, then runs test/lab/cli.ts.
 *
 * Only `up` runs the setup. The other commands must work at once, even when something has gone wrong.
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";
import { runMain, setUpLabOnly } from "./setup.mjs";

await runMain(async () => {
  const args = process.argv.slice(2);
  if (args.includes("up")) await setUpLabOnly();
  const tsx = join(CHECKOUT, "node_modules/tsx/dist/cli.mjs");
  const child = spawn(process.execPath, [tsx, join(CHECKOUT, "test/lab/cli.ts"), ...args], {
    stdio: "inherit",
  });
  process.exitCode = await new Promise((resolve) => child.on("close", (code) => resolve(code ?? 1)));
});
