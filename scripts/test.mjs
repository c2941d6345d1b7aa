/**
 * Sets up what tests need, and runs them. The exit code is 0 only if all passed.
 *
 * - `test.mjs [--check|--ci|--release|--nightly] [--keep-logs]`: a tier of tiers/parts.mjs. By default, that of `npm test`.
 *   `--shard N/TOTAL` runs one share of the tier, to spread it over several machines.
 * - `test.mjs unit|contract… [options of Jest]`: Unit tests use all cores. Contract tests run two files at a time: they
 *   often wait, but some have short deadlines.
 * - `test.mjs journeys NAME… [options of Jest]`: these end-to-end files, on the lab `PULUMI_ZOOKEEPER_LAB`.
 * - `test.mjs journeys [GROUP…] [--keep-logs]`: these directories of test/e2e/, on several labs. By default, `journeys`.
 */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { E2E_GROUPS, getInMemoryDisksEnv, selectE2eFiles } from "./journeys.mjs";
import { findLabObstacle, runMain, setUp, setUpLabOnly, setUpMachine } from "./setup.mjs";
import { CHECKOUT, addPulumiToEnv } from "./setup/paths.mjs";
import { SetupError } from "./setup/steps.mjs";
import { listTierParts, listE2eParts, selectShard } from "./tiers/parts.mjs";
import { runParts } from "./tiers/schedule.mjs";

const WITHOUT_LAB = {
  unit: { prepare: () => setUp("unit"), options: ["--maxWorkers=100%"] },
  contract: { prepare: setUpLabOnly, options: ["--maxWorkers=2", "--verbose"] },
};
const E2E_PROJECT = "journeys";
/** The largest tier comes first, because `.ci/run --release` also passes `--ci`. */
const TIER_OPTIONS = ["nightly", "release", "ci", "check"];
const KEEP_LOGS = "--keep-logs";
/** CI kills a job after 90 minutes. Stopping earlier leaves time to report which parts did not run. */
const CI_MINUTES = 85;

await runMain(async () => {
  const args = process.argv.slice(2);
  const [projects, rest] = splitWhile(args, (arg) => arg in WITHOUT_LAB || arg === E2E_PROJECT);
  if (projects.length === 0) return runTier(args);
  for (const name of projects.filter((project) => project in WITHOUT_LAB)) {
    await WITHOUT_LAB[name].prepare();
    runJest(...WITHOUT_LAB[name].options, ...rest, "--selectProjects", name);
  }
  if (projects.includes(E2E_PROJECT)) await runE2eTests(rest);
});

async function runTier(args) {
  const values = parseTierOptions(args);
  const tier = TIER_OPTIONS.find((name) => values[name]) ?? "test";
  const tierParts = listTierParts(tier);
  const parts = values.shard === undefined ? tierParts : selectShard(tierParts, values.shard);
  const obstacle = tier === "check" ? undefined : await findLabObstacle();
  // Only `npm test` may pass without real servers.
  if (obstacle && tier !== "test") {
    console.log(`${obstacle}\n0 passed, ${parts.length} failed`);
    process.exitCode = 1;
    return;
  }
  // The parts write to logs, where nobody would see which packages are about to be installed.
  if (tier !== "check" && tier !== "test") await setUpMachine({ forTests: true });
  const options = {
    keepLogs: values["keep-logs"] === true,
    minutes: tier === "ci" ? CI_MINUTES : undefined,
    labObstacle: obstacle,
  };
  if (!(await runParts(parts, options))) process.exitCode = 1;
}

function parseTierOptions(args) {
  const flags = [...TIER_OPTIONS, "keep-logs"].map((name) => [name, { type: "boolean" }]);
  const options = { ...Object.fromEntries(flags), shard: { type: "string" } };
  try {
    return parseArgs({ args, options }).values;
  } catch (error) {
    const expected = [
      ...Object.keys(WITHOUT_LAB),
      E2E_PROJECT,
      ...Object.keys(options).map((name) => `--${name}`),
    ];
    throw new SetupError(
      `${error.message}; expected one of ${expected.join(", ")}. For one end-to-end test: npm run test:journeys -- NAME`,
    );
  }
}

async function runE2eTests(args) {
  const [words, options] = splitWhile(args, (arg) => !arg.startsWith("-"));
  const names = words.length > 0 ? words : ["journeys"];
  if (names.every((name) => E2E_GROUPS.includes(name)) && options.every((option) => option === KEEP_LOGS)) {
    await setUpMachine({ forTests: true });
    buildPackage();
    if (!(await runParts(listE2eParts(names), { keepLogs: options.length > 0 }))) process.exitCode = 1;
    return;
  }
  const e2eFiles = selectE2eFiles(names);
  if (e2eFiles.some(({ usesPulumi }) => usesPulumi)) {
    await setUp("tests");
    buildPackage();
  } else {
    await setUpLabOnly();
  }
  // Run each file in its own process, so that leaked handles are attributed to the right file.
  for (const { file } of e2eFiles) runJest("--runInBand", "--verbose", "--runTestsByPath", file, ...options);
}

/** Splits a list into the leading items that match and the remainder. */
function splitWhile(items, matches) {
  const end = items.findIndex((item) => !matches(item));
  return end < 0 ? [items, []] : [items.slice(0, end), items.slice(end)];
}

/** Builds dist/, because the Pulumi CLI runs the compiled program. */
function buildPackage() {
  if (runNode("scripts/build.mjs") !== 0) throw new SetupError("the build failed; see above.");
}

function runJest(...args) {
  if (runNode("node_modules/jest/bin/jest.js", ...args) !== 0) process.exitCode = 1;
}

function runNode(program, ...args) {
  const options = { cwd: CHECKOUT, stdio: "inherit", env: { ...addPulumiToEnv(), ...getInMemoryDisksEnv() } };
  return spawnSync(process.execPath, [join(CHECKOUT, program), ...args], options).status ?? 1;
}
