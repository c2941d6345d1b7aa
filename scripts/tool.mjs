/**
 * `node scripts/tool.mjs NAME`: runs one of the checks that package.json names, after the part of setup that it needs.
 *
 * Setup comes first because a fresh clone has no node_modules. Once they are installed, that step is instant.
 */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";
import { runMain, setUp } from "./setup.mjs";
import { SetupError } from "./setup/steps.mjs";

const SOURCES = ["index.ts", "components", "providers", "cli", "scripts/reference", "stacks", "core", "test"];

const TOOLS = {
  types: ["typescript-native/bin/tsc", "--noEmit"],
  lint: ["oxlint/bin/oxlint", "--deny-warnings", "--report-unused-disable-directives"],
  imports: [
    "dependency-cruiser/bin/dependency-cruiser.mjs",
    "--config",
    ".dependency-cruiser.cjs",
    ...SOURCES,
  ],
  "dead-code": ["knip/bin/knip.js"],
  "pin-schemas": ["tsx/dist/cli.mjs", "test/unit/upgrades/pin-schemas.ts"],
  format: ["prettier/bin/prettier.cjs", "--write", "--log-level=warn", "."],
  "format:check": ["prettier/bin/prettier.cjs", "--check", "--log-level=warn", "."],
};

await runMain(async () => {
  const [name, ...more] = process.argv.slice(2);
  const tool = TOOLS[name];
  if (!tool)
    throw new SetupError(`found "${name}"; expected the name of a check: ${Object.keys(TOOLS).join(", ")}.`);
  await setUp("unit");
  const [program, ...args] = tool;
  const { status } = spawnSync(
    process.execPath,
    [join(CHECKOUT, "node_modules", program), ...args, ...more],
    { cwd: CHECKOUT, stdio: "inherit" },
  );
  process.exitCode = status ?? 1;
});
