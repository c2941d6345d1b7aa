/**
 * Sets up a fresh clone with nothing installed: `node scripts/setup.mjs [--for unit|pulumi|demo|tests]`.
 *
 * This is plain Node without dependencies, because it installs node_modules first. `unit` is enough to compile and run
 * the unit tests. `pulumi` adds the Pulumi CLI. `demo` adds the servers of the lab. `tests` (the default) adds what
 * only the tests use, such as a browser and Prometheus. Setup is idempotent and prints one line per step. The slowest
 * step, building the Pulumi CLI, runs in parallel with the others.
 */
import { pathToFileURL } from "node:url";
import { ensureClickHouse } from "./setup/clickhouse.mjs";
import { ensureLabPackages, ensureMachinePackages, requireDebianRoot } from "./setup/debian.mjs";
import { ensureNativeClient, ensureNodeModules } from "./setup/node-modules.mjs";
import { ensurePulumi } from "./setup/pulumi.mjs";
import { withSetupLock, SetupError, runSetupStep } from "./setup/steps.mjs";
import { ensureZooKeeperReleases } from "./setup/zookeeper.mjs";

const PURPOSES = ["unit", "pulumi", "demo", "tests"];

/** Sets up what `purpose` needs. Each entry of PURPOSES includes the entries before it. */
export async function setUp(purpose) {
  const forTests = purpose === "tests";
  const needsLab = forTests || purpose === "demo";
  if (needsLab) await setUpMachine({ forTests });
  const installed = ensureNodeModulesLocked();
  if (purpose === "unit") return installed;
  const cli = installed.then(() => withSetupLock("pulumi", () => runSetupStep("pulumi", ensurePulumi)));
  await waitForAll(needsLab ? [cli, setUpLabDependencies(installed, { forTests })] : [cli]);
}

/** Sets up everything except the Pulumi CLI, so that a lab can boot before the CLI is built. */
export async function setUpLabOnly() {
  await setUpMachine({ forTests: true });
  await setUpLabDependencies(ensureNodeModulesLocked(), { forTests: true });
}

/**
 * Installs the missing system packages. This precedes every other step, because `npm ci` needs the compiler.
 * @param {{ forTests: boolean }} options whether to include what only the tests use
 */
export async function setUpMachine(options) {
  requireDebianRoot();
  await runSetupStep("machine", () => ensureMachinePackages(options));
}

/** Returns why this machine cannot host a lab and what the user can do, or undefined if it can. */
export async function findLabObstacle() {
  try {
    requireDebianRoot();
    return undefined;
  } catch (error) {
    if (error instanceof SetupError) return error.message;
    throw error;
  }
}

const ensureNodeModulesLocked = () =>
  withSetupLock("node_modules", () => runSetupStep("node_modules", ensureNodeModules));

/** @param {Promise<void>} installed resolves when node_modules is there. The servers are fetched in the meantime. */
async function setUpLabDependencies(installed, options) {
  const servers = withSetupLock("lab", async () => {
    await runSetupStep("lab packages", () => ensureLabPackages(options));
    await runSetupStep("zookeeper", ensureZooKeeperReleases);
    await runSetupStep("clickhouse", ensureClickHouse);
  });
  await waitForAll([installed, servers]);
  await withSetupLock("node_modules", () => runSetupStep("zookeeper npm", ensureNativeClient));
}

/** Lets all tasks settle before reporting the first failure, so that no task is interrupted halfway. */
async function waitForAll(parts) {
  const failed = (await Promise.allSettled(parts)).filter((part) => part.status === "rejected");
  if (failed.length > 0) throw failed[0].reason;
}

/**
 * Checked here because test/lab/layout.ts reads the variable at import time, where an error would print a stack trace.
 */
function validateLabNumber() {
  const number = process.env.PULUMI_ZOOKEEPER_LAB ?? "0";
  if (/^\d$/.test(number)) return;
  throw new SetupError(
    `PULUMI_ZOOKEEPER_LAB: found "${number}"; expected one digit. Choose one from 0 to 9.`,
  );
}

/**
 * Runs a script's main function and sets exit code 1 if it throws. A {@link SetupError} prints only its message; other
 * errors print a stack trace.
 */
export async function runMain(work) {
  try {
    validateLabNumber();
    await work();
  } catch (error) {
    console.error(error instanceof SetupError ? `\nsetup: ${error.message}` : error);
    process.exitCode = 1;
  }
}

function parsePurpose(args) {
  const index = args.indexOf("--for");
  const purpose = index < 0 ? "tests" : args[index + 1];
  if (args.length !== (index < 0 ? 0 : 2) || !PURPOSES.includes(purpose)) {
    throw new SetupError(
      `found "${args.join(" ")}"; expected --for ${PURPOSES.join("|")}, or nothing for all of it.`,
    );
  }
  return purpose;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  await runMain(() => setUp(parsePurpose(process.argv.slice(2))));
}
