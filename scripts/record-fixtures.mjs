/** `npm run record-fixtures -- RELEASE`: runs a release on the lab, and saves what it stores in test/fixtures/stored/. */
import { runMain, setUp, setUpPublishedProcedureRelease } from "./setup.mjs";
import { SetupError } from "./setup/steps.mjs";
import { runNodeWithLabAccess } from "./setup/user-namespace.mjs";

await runMain(async () => {
  const args = process.argv.slice(2);
  if (args.length !== 1 || args[0].startsWith("-"))
    throw new SetupError("Name one release, by its version or commit: npm run record-fixtures -- 0.9.0");
  await setUp("tests");
  await setUpPublishedProcedureRelease();
  process.exitCode = await runNodeWithLabAccess([
    "--import",
    "tsx",
    "test/fixtures/stored/record.ts",
    ...args,
  ]);
});
