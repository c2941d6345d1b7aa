/**
 * Sets up the lab's servers, then runs test/chaos/main.ts for `npm run chaos`, or test/chaos/mutants.ts for
 * `npm run mutants`.
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { disksInMemory } from "./journeys.mjs";
import { CHECKOUT } from "./setup/paths.mjs";
import { asProgram, setUpLabOnly } from "./setup.mjs";

await asProgram(async () => {
  await setUpLabOnly();
  const [first, ...rest] = process.argv.slice(2);
  const [program, args] = first === "mutants" ? ["mutants.ts", rest] : ["main.ts", process.argv.slice(2)];
  const argv = ["--import", "tsx", join(CHECKOUT, "test/chaos", program), ...args];
  const child = spawn(process.execPath, argv, {
    cwd: CHECKOUT,
    env: { ...process.env, ...disksInMemory() },
    stdio: "inherit",
  });
  // ^C also reaches the child, which finishes what it is doing. We wait for it.
  process.on("SIGINT", () => undefined);
  process.exitCode = await new Promise((resolve) => child.on("close", (code) => resolve(code ?? 1)));
});
