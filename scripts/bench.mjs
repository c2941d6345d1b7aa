/** `npm run bench -- …`: sets up the lab's dependencies, then runs test/bench/main.ts. */
import { runNodeWithLabAccess } from "./setup/user-namespace.mjs";
import { runMain, setUp, setUpLabOnly } from "./setup.mjs";

/** Only these benchmarks run the Pulumi CLI, which may take minutes to set up. */
const BENCHMARKS_WITH_PULUMI = ["commands", "fleet", "interfaces", "recover", "standby"];

await runMain(async () => {
  if (BENCHMARKS_WITH_PULUMI.includes(process.argv[2])) await setUp("tests");
  else await setUpLabOnly();
  const args = ["node_modules/tsx/dist/cli.mjs", "test/bench/main.ts", ...process.argv.slice(2)];
  process.exitCode = await runNodeWithLabAccess(args);
});
