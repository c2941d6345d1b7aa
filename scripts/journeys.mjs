/** The end-to-end test files in test/e2e/, by name, and how many labs this machine can hold. */
import { readdirSync, readFileSync } from "node:fs";
import { availableParallelism, totalmem } from "node:os";
import { basename, join } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";
import { SetupStop } from "./setup/steps.mjs";

const FOLDER = "test/e2e";
/** Memory of one lab with its Pulumi CLI, and room to spare. */
const LAB_BYTES = 4 * 2 ** 30;

/**
 * Every file, in alphabetical order. The name of `faults.long.test.ts` is `faults`, and its project in Jest is `long`.
 * @returns {{ name: string, file: string, project: "journeys" | "long", usesPulumi: boolean }[]}
 */
export function allJourneys() {
  const files = readdirSync(join(CHECKOUT, FOLDER)).filter((file) => file.endsWith(".test.ts"));
  return files.sort().map((file) => ({
    name: nameOf(file),
    file: `${FOLDER}/${file}`,
    project: file.endsWith(".long.test.ts") ? "long" : "journeys",
    usesPulumi: /harness\/(stage|program)"/.test(readFileSync(join(CHECKOUT, FOLDER, file), "utf8")),
  }));
}

/**
 * @param {string} word a name, with or without `.long`, or the path of a file
 * @throws SetupStop with all names, if there is no such file
 */
export function findJourney(word) {
  const all = allJourneys();
  const found = all.find(({ name }) => name === nameOf(word));
  if (found) return found;
  const names = all.map(({ name }) => `\n  ${name}`).join("");
  throw new SetupStop(`found "${word}"; expected the name of an end-to-end test. There are:${names}`);
}

/** The labs that may run at the same time: one for each core, counted from `PULUMI_ZOOKEEPER_LAB`. */
export function labNumbers() {
  const first = Number(process.env.PULUMI_ZOOKEEPER_LAB ?? 0);
  const count = Math.min(availableParallelism(), Math.floor(totalmem() / LAB_BYTES), 10 - first);
  return Array.from({ length: Math.max(1, count) }, (_, index) => first + index);
}

/** Puts the labs' disks in memory if there is enough for three labs. See test/lab/ground.ts. */
export function disksInMemory() {
  return totalmem() > 3 * LAB_BYTES ? { PULUMI_ZOOKEEPER_LAB_IN_MEMORY: "1" } : {};
}

function nameOf(path) {
  return basename(path).replace(/(\.long)?(\.test\.ts)?$/, "");
}
