/**
 * Sets up a fresh clone with nothing installed: `node scripts/setup.mjs [--for unit|pulumi|round-trip|demo|tests]`.
 *
 * This is plain Node without dependencies, because it installs node_modules first.
 * - `unit` is enough to compile and run the unit tests, and needs only Node.
 * - `pulumi` is `unit` and the Pulumi CLI.
 * - `round-trip` is `unit` and a lab, for `npm test`. It never installs a system package. A lab is a set of hosts with
 *   real ZooKeeper servers, in namespaces on this machine.
 * - `demo` is all of these, and ClickHouse.
 * - `tests` (the default) adds what only the tests use, such as a browser, Prometheus and the native ZooKeeper client.
 *
 * Setup is idempotent and prints one line per step. The slowest step, building the Pulumi CLI, runs in parallel with the
 * others.
 */
import { ensureClickHouse } from "./setup/clickhouse.mjs";
import { ensureLabPackages } from "./setup/debian.mjs";
import { ensureMachine } from "./setup/machine.mjs";
import { ensureNativeClient, ensureNodeModules } from "./setup/node-modules.mjs";
import { PUBLISHED_PROCEDURE_ZOOKEEPER } from "./setup/paths.mjs";
import { ensurePulumi } from "./setup/pulumi.mjs";
import { withSetupLock, SetupError, runSetupStep } from "./setup/steps.mjs";
import { ensureZooKeeperReleases } from "./setup/zookeeper.mjs";

export { findLabObstacle } from "./setup/machine.mjs";

const PURPOSES = ["unit", "pulumi", "round-trip", "demo", "tests"];

/** Sets up what `purpose`, one of PURPOSES, needs. */
export async function setUp(purpose) {
  if (purpose === "unit") return ensureNodeModulesLocked();
  if (purpose === "round-trip") return setUpLabOnly(purpose);
  const needsLab = purpose !== "pulumi";
  if (needsLab) await setUpMachine(purpose);
  const installed = ensureNodeModulesLocked();
  const tasks = [
    installed,
    withSetupLock("pulumi", () => runSetupStep("pulumi", () => ensurePulumi(installed))),
  ];
  if (needsLab) tasks.push(setUpServers(purpose));
  if (purpose === "tests") tasks.push(installed.then(setUpNativeClient));
  await waitForAll(tasks);
}

/** Sets up everything except the Pulumi CLI, so that a lab can boot before the CLI is built. */
export async function setUpLabOnly(purpose = "tests") {
  await setUpMachine(purpose);
  const installed = ensureNodeModulesLocked();
  await waitForAll([
    setUpServers(purpose),
    purpose === "round-trip" ? installed : installed.then(setUpNativeClient),
  ]);
}

/**
 * Fetches the ZooKeeper release of the published procedure, which only the purpose `tests` includes. That must precede a lab
 * without root, which has no internet.
 */
export function setUpPublishedProcedureRelease() {
  return withSetupLock("lab", () =>
    runSetupStep("zookeeper", () => ensureZooKeeperReleases(undefined, PUBLISHED_PROCEDURE_ZOOKEEPER)),
  );
}

/** Precedes every other step, so that a machine that cannot host a lab is refused before any download. */
export function setUpMachine(purpose) {
  return runSetupStep("machine", () => ensureMachine(purpose));
}

const ensureNodeModulesLocked = () =>
  withSetupLock("node_modules", () => runSetupStep("node_modules", ensureNodeModules));

const setUpNativeClient = () =>
  withSetupLock("native-client", () => runSetupStep("zookeeper npm", ensureNativeClient));

async function setUpServers(purpose) {
  await withSetupLock("lab", async () => {
    await runSetupStep("lab packages", () => ensureLabPackages({ forTests: purpose === "tests" }));
    const tasks = [runSetupStep("zookeeper", ensureZooKeeperReleases)];
    if (purpose !== "round-trip") tasks.push(runSetupStep("clickhouse", ensureClickHouse));
    await waitForAll(tasks);
  });
  if (purpose === "tests") await setUpPublishedProcedureRelease();
}

/** Lets all tasks settle before reporting the first failure, so that no task is interrupted halfway. */
async function waitForAll(tasks) {
  const failed = (await Promise.allSettled(tasks)).filter((task) => task.status === "rejected");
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
  if (args.length === 0) return "tests";
  const [option, purpose] = args;
  if (args.length === 2 && option === "--for" && PURPOSES.includes(purpose)) return purpose;
  throw new SetupError(
    `found "${args.join(" ")}"; expected --for ${PURPOSES.join("|")}, or nothing for all of it.`,
  );
}

if (import.meta.main) {
  await runMain(() => setUp(parsePurpose(process.argv.slice(2))));
}
