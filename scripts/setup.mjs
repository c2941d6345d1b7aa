/**
 * Sets up a fresh clone with nothing installed: `node scripts/setup.mjs [--for unit|pulumi|lab]`.
 *
 * This is plain Node without dependencies, because it installs node_modules first. `unit` is enough to compile and run
 * the unit tests. `pulumi` adds the Pulumi CLI. `lab` (the default) adds the servers of the lab. You can run it at any
 * time: it reuses what is there, and prints one line for each part. The slow part, the Pulumi CLI, is made in parallel.
 */
import { pathToFileURL } from "node:url";
import { clickhouseServer } from "./setup/clickhouse.mjs";
import { labPackages, machineTools, refuseWithoutDebian } from "./setup/debian.mjs";
import { nativeClient, nodeModules } from "./setup/node-modules.mjs";
import { pulumi } from "./setup/pulumi.mjs";
import { alone, SetupStop, step } from "./setup/steps.mjs";
import { zookeeperReleases } from "./setup/zookeeper.mjs";

const PURPOSES = ["unit", "pulumi", "lab"];

/** Everything for one purpose; each includes the earlier ones. */
export async function setUp(purpose) {
  if (purpose === "lab") refuseWithoutDebian();
  const installed = modules();
  if (purpose === "unit") return installed;
  const cli = installed.then(() => alone("pulumi", () => step("pulumi", pulumi)));
  await together(purpose === "lab" ? [cli, labParts(installed)] : [cli]);
}

/** Only what the lab itself needs. Its servers run without Pulumi, so you can boot them before the CLI is built. */
export async function setUpLabOnly() {
  refuseWithoutDebian();
  await labParts(modules());
}

const modules = () => alone("node_modules", () => step("node_modules", nodeModules));

/** @param {Promise<void>} installed resolves when node_modules is there. The servers are fetched in the meantime. */
async function labParts(installed) {
  const servers = alone("lab", async () => {
    await step("machine", machineTools);
    await step("lab packages", labPackages);
    await step("zookeeper", zookeeperReleases);
    await step("clickhouse", clickhouseServer);
  });
  await together([installed, servers]);
  await alone("node_modules", () => step("zookeeper npm", nativeClient));
}

/** Waits for all before it reports a failure, so that none is cut off in the middle. */
async function together(parts) {
  const failed = (await Promise.allSettled(parts)).filter((part) => part.status === "rejected");
  if (failed.length > 0) throw failed[0].reason;
}

/** test/lab/layout.ts reads it as soon as it is loaded, too early for a message without a stack. */
function refuseWrongLabNumber() {
  const number = process.env.PULUMI_ZOOKEEPER_LAB ?? "0";
  if (/^\d$/.test(number)) return;
  throw new SetupStop(`PULUMI_ZOOKEEPER_LAB: found "${number}"; expected one digit. Choose one from 0 to 9.`);
}

/**
 * Runs `work` as a program. On an error, the exit code is 1. A {@link SetupStop} prints one sentence, a bug its stack.
 */
export async function asProgram(work) {
  try {
    refuseWrongLabNumber();
    await work();
  } catch (error) {
    console.error(error instanceof SetupStop ? `\nsetup: ${error.message}` : error);
    process.exitCode = 1;
  }
}

function purposeOf(args) {
  const at = args.indexOf("--for");
  const purpose = at < 0 ? "lab" : args[at + 1];
  if (args.length !== (at < 0 ? 0 : 2) || !PURPOSES.includes(purpose)) {
    throw new SetupStop(
      `found "${args.join(" ")}"; expected --for ${PURPOSES.join("|")}, or nothing for all of it.`,
    );
  }
  return purpose;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  await asProgram(() => setUp(purposeOf(process.argv.slice(2))));
}
