/**
 * Sets up the lab's servers, then runs test/chaos/main.ts for `npm run chaos`, or test/chaos/mutants.ts for
 * `npm run mutants`.
 */
import { getInMemoryDisksEnv } from "./journeys.mjs";
import { runNodeWithLabAccess } from "./setup/user-namespace.mjs";
import { runMain, setUpLabOnly } from "./setup.mjs";

await runMain(async () => {
  await setUpLabOnly();
  const [first, ...rest] = process.argv.slice(2);
  const [program, args] = first === "mutants" ? ["mutants.ts", rest] : ["main.ts", process.argv.slice(2)];
  const argv = ["--import", "tsx", `test/chaos/${program}`, ...args];
  // Ignore ^C here: the child receives it too, and this process must wait for the child to finish.
  process.on("SIGINT", () => undefined);
  process.exitCode = await runNodeWithLabAccess(argv, { ...process.env, ...getInMemoryDisksEnv() });
});
