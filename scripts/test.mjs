/**
 * `node scripts/test.mjs [unit|contract|journeys|long]… [options of jest]`: sets up what the tests need and runs them,
 * the fast ones first. Without a name, it runs the first three. It goes on after a failure, and the exit code is 0 only
 * if all passed.
 *
 * Unit tests use all cores. Contract tests run two files at a time: they often wait, but some have short deadlines.
 * Journeys run as scripts/journeys.mjs says. With options of Jest, they run one file after the other.
 */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { CHECKOUT, withPulumi } from "./setup/paths.mjs";
import { disksInMemory, runJourneys } from "./journeys.mjs";
import { asProgram, setUp, setUpLabOnly } from "./setup.mjs";

const IN_ORDER = ["--runInBand", "--verbose"];
const PROJECTS = {
  unit: { prepare: () => setUp("unit"), options: ["--maxWorkers=100%"] },
  contract: { prepare: setUpLabOnly, options: ["--maxWorkers=2", "--verbose"] },
  journeys: { prepare: prepareJourneys, options: IN_ORDER, onLabs: true },
  long: { prepare: prepareJourneys, options: IN_ORDER, onLabs: true },
};
const DEFAULT = ["unit", "contract", "journeys"];

await asProgram(async () => {
  const args = process.argv.slice(2);
  const firstOption = args.findIndex((arg) => !(arg in PROJECTS));
  const named = firstOption < 0 ? args : args.slice(0, firstOption);
  const more = firstOption < 0 ? [] : args.slice(firstOption);
  const projects = named.length > 0 ? named : DEFAULT;
  // Run these together, so that no lab is idle while the others finish.
  const onLabs = projects.filter((name) => PROJECTS[name].onLabs && more.length === 0);
  for (const name of projects.filter((one) => !onLabs.includes(one))) {
    const { prepare, options } = PROJECTS[name];
    await prepare();
    const code = node("node_modules/jest/bin/jest.js", ...options, ...more, "--selectProjects", name);
    if (code !== 0) process.exitCode = 1;
  }
  if (onLabs.length === 0) return;
  await setUpLabOnly();
  build();
  if (!(await runJourneys(onLabs, setUp("pulumi")))) process.exitCode = 1;
});

async function prepareJourneys() {
  await setUp("lab");
  build();
}

/** The Pulumi CLI runs the compiled program. */
function build() {
  if (node("scripts/build.mjs") !== 0) throw new Error("the build failed");
}

function node(program, ...args) {
  const options = { cwd: CHECKOUT, stdio: "inherit", env: { ...withPulumi(), ...disksInMemory() } };
  return spawnSync(process.execPath, [join(CHECKOUT, program), ...args], options).status ?? 1;
}
