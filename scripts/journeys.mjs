/**
 * Runs up to four journeys at a time, each file on its own lab (`PULUMI_ZOOKEEPER_LAB`). Most of a journey is waiting
 * for elections, leases and sessions. The output of a file is printed in one piece when the file has ended. The output
 * of failed files comes after all others, and then the beginning of each failure. So the end of a log shows what failed
 * and why.
 */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { availableParallelism, totalmem } from "node:os";
import { join } from "node:path";
import { CHECKOUT, pulumiBinDir, withPulumi } from "./setup/paths.mjs";

const FOLDER = "test/journeys";
/** The longest first, so that none of them is left for the end. */
const FIRST = [
  "there-and-back-faults.long",
  "pegasus-faults.long",
  "faults.long",
  "pegasus-somebody-else.long",
  "live",
  "ensemble.long",
  "forward-back-forward",
  "terminal.long",
  "consumers.long",
  "clickhouse-faults.long",
  "pegasus-traps.long",
  "other-languages.long",
  "pegasus-pulumi",
  "preview",
  "pegasus-and-clickhouse.long",
  "installed-elsewhere.long",
  "finalize.long",
  "pegasus-there-and-back.long",
  "go-over.long",
  "night.long",
  "pegasus-night.long",
  "traps-forward.long",
  "monitoring.long",
  "chaos.long",
];
/** How many lines of each failure are printed at the end. */
const REASON_LINES = 12;
/** Memory of one lab with its Pulumi CLI, and room to spare. */
const LAB_BYTES = 4 * 2 ** 30;

/** Puts the labs' disks in memory if there is enough for three labs. See lab/ground.ts. */
export function disksInMemory() {
  return totalmem() > 3 * LAB_BYTES ? { PULUMI_ZOOKEEPER_LAB_IN_MEMORY: "1" } : {};
}

/**
 * @param projects of Jest: `journeys`, `long` or both
 * @param {Promise<unknown>} pulumi resolves when the Pulumi CLI is set up. Journeys that do not use it begin before.
 * @returns {Promise<boolean>} whether all of them passed
 */
export async function runJourneys(projects, pulumi) {
  const waiting = namesOf(projects);
  const usingPulumi = new Set(waiting.filter(usesPulumi));
  let hasPulumi = pulumiBinDir() !== undefined;
  pulumi.then(
    () => (hasPulumi = true),
    () => undefined, // `next` throws it.
  );
  const next = async (prefersPulumi) => {
    if (waiting.length === 0) return undefined;
    const ready = waiting.filter((name) => hasPulumi || !usingPulumi.has(name));
    if (ready.length === 0) return pulumi.then(() => next(prefersPulumi));
    // A lane that waits for the CLI takes a short journey, so that it is soon free for its own kind.
    const other = hasPulumi ? ready[0] : ready.at(-1);
    const name = ready.find((one) => usingPulumi.has(one) === prefersPulumi) ?? other;
    waiting.splice(waiting.indexOf(name), 1);
    return name;
  };
  const lanes = Math.max(1, Math.min(4, 2 * availableParallelism(), Math.floor(totalmem() / LAB_BYTES)));
  console.log(`${waiting.length} journeys, ${lanes} at a time`);
  const results = [];
  const lane = async (lab) => {
    // Journeys with Pulumi use much CPU, the others mostly wait. So every other lane prefers the one kind.
    const prefersPulumi = lab % 2 === 1;
    for (let name = await next(prefersPulumi); name !== undefined; name = await next(prefersPulumi)) {
      const began = Date.now();
      const { code, output } = await runOne(name, lab);
      const seconds = Math.round((Date.now() - began) / 1000);
      results.push({ name, code, seconds, output });
      const shown = code === 0 ? `${output}\n` : "";
      console.log(`${shown}${said({ name, code, seconds })}; ${waiting.length} not begun\n`);
    }
  };
  await Promise.all(Array.from({ length: lanes }, (_, lab) => lane(lab)));
  const failed = results.filter(({ code }) => code !== 0);
  for (const { output } of failed) console.log(output);
  console.log(results.map(said).sort().join("\n"));
  for (const { name, output } of failed) console.log(`\n${name}\n${reasonsIn(output)}`);
  return failed.length === 0;
}

/** The beginning of each failure in Jest's output. If Jest died, the end of its output. */
function reasonsIn(output) {
  const failures = output.split(/^(?= {2}● )/m).slice(1);
  const shown = failures.length > 0 ? failures : [output.slice(-2_000)];
  return shown.map((text) => text.split("\n").filter(Boolean).slice(0, REASON_LINES).join("\n")).join("\n");
}

function namesOf(projects) {
  const names = readdirSync(join(CHECKOUT, FOLDER)).flatMap(
    (file) => /^(.*)\.test\.ts$/.exec(file)?.[1] ?? [],
  );
  const mine = names.filter((name) => projects.includes(projectOf(name)));
  const rank = (name) => (FIRST.includes(name) ? FIRST.indexOf(name) : FIRST.length);
  return mine.sort((one, other) => rank(one) - rank(other));
}

function usesPulumi(name) {
  return /harness\/(stage|program)"/.test(readFileSync(join(CHECKOUT, fileOf(name)), "utf8"));
}

function fileOf(name) {
  return `${FOLDER}/${name}.test.ts`;
}

function projectOf(name) {
  return name.endsWith(".long") ? "long" : "journeys";
}

function runOne(name, lab) {
  const args = ["--runInBand", "--verbose", "--selectProjects", projectOf(name)];
  const jest = ["node_modules/jest/bin/jest.js", ...args, "--runTestsByPath", fileOf(name)];
  const env = { ...withPulumi(), ...disksInMemory(), PULUMI_ZOOKEEPER_LAB: String(lab) };
  const child = spawn(process.execPath, jest, { cwd: CHECKOUT, env, stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (text) => (output += text));
  }
  return new Promise((resolve, reject) => {
    child.on("error", reject);
    // Jest itself prints nothing when it is killed.
    child.on("close", (code, signal) =>
      resolve(
        code === null ? { code: 1, output: `${output}\nJest was ended by ${signal}` } : { code, output },
      ),
    );
  });
}

function said({ name, code, seconds }) {
  return `${code === 0 ? "passed" : "FAILED"}  ${name.padEnd(24)} ${String(seconds).padStart(4)} s`;
}
