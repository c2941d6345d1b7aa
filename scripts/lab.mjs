/**
 * `npm run lab -- …`: sets up the lab's dependencies, then runs test/lab/cli.ts.
 *
 * Only `up` runs the setup. The other commands must work at once, even when something has gone wrong.
 */
import { isRoot, runNodeWithLabAccess } from "./setup/user-namespace.mjs";
import { runMain, setUpLabOnly } from "./setup.mjs";

await runMain(async () => {
  const args = process.argv.slice(2);
  // Only root's hosts run systemd, which is one of the tests' packages.
  if (args[0] === "up") await setUpLabOnly(isRoot() ? "tests" : "demo");
  process.exitCode = await runNodeWithLabAccess([
    "node_modules/tsx/dist/cli.mjs",
    "test/lab/cli.ts",
    ...args,
  ]);
});
