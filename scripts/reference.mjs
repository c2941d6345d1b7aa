/** `npm run reference`: generates files from the schemas of the arguments. See scripts/reference/generate.ts. */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";
import { runMain, setUp } from "./setup.mjs";

await runMain(async () => {
  await setUp("unit");
  const tsx = join(CHECKOUT, "node_modules/tsx/dist/cli.mjs");
  const { status } = spawnSync(process.execPath, [tsx, join(CHECKOUT, "scripts/reference/main.ts")], {
    stdio: "inherit",
  });
  process.exitCode = status ?? 1;
});
