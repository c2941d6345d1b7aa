/**
 * Sets up the lab's servers, then runs test/chaos/main.ts for `npm run chaos`, or test/chaos/mutants.ts for
 * `npm run mutants`.
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { getInMemoryDisksEnv } from "./journeys.mjs";
import { CHECKOUT } from "./setup/paths.mjs";
import { runMain, setUpLabOnly } from "./setup.mjs";

await runMain(async () => {
  await setUpLabOnly();
  const [first, ...rest] = process.argv.slice(2);
  const [program, args] = first === "mutants" ? ["mutants.ts", rest] : ["main.ts", process.argv.slice(2)];
  const argv = ["--import", "tsx", join(CHECKOUT, "test/chaos", program), ...args];
  const child = spawn(process.execPath, argv, {
    cwd: CHECKOUT,
    env: { ...process.env, ...getInMemoryDisksEnv() },
    stdio: "inherit",
  });
  // Ignore ^C here: the child receives it too, and this process must wait for the child to finish.
  process.on("SIGINT", () => undefined);
  process.exitCode = await new Promise((resolve) => child.on("close", (code) => resolve(code ?? 1)));
});
