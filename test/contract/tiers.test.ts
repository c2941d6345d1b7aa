/** The program behind `npm test` and `.ci/run`. The parts that it runs here are fakes: shell commands that boot no lab. */
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { availableParallelism } from "node:os";
import { basename, join } from "node:path";
import { pathToFileURL } from "node:url";
import { getCheckoutDir } from "../lab/layout";
import { readProcessStartTime } from "../lab/processes";
import { runAndCapture } from "../lab/shell";
import { pollUntil } from "../lab/wait";

/** In a part's command, the directory of the logs. */
const OWN_LOG_DIRECTORY = '$(dirname "$(readlink /proc/$$/fd/2)")';

const directories: string[] = [];
afterAll(() => directories.forEach((directory) => rmSync(directory, { recursive: true, force: true })));

test("each tier includes the one before, and --all leaves out no test file", async () => {
  const { stdout } = await evaluateModule(`
    const { listTierParts } = await import("${toScriptUrl("tiers/parts.mjs")}");
    console.log(JSON.stringify(["check", "test", "ci", "all"].map(listTierParts)));`);
  const tiers = JSON.parse(stdout) as { name: string; command: string }[][];
  const [check = [], test = [], ci = [], all = []] = tiers.map((parts) => parts.map(({ name }) => name));
  expect(ci).toEqual(expect.arrayContaining([...check, ...test]));
  expect(all).toEqual(expect.arrayContaining(ci));
  expect(new Set(all).size).toBe(all.length);

  const files = readdirSync(join(getCheckoutDir(), "test"), { recursive: true, encoding: "utf8" });
  const getPartName = (file: string) =>
    file.startsWith("e2e/") ? basename(file, ".test.ts") : file.split("/")[0]!;
  expect(files.filter((file) => file.endsWith(".test.ts") && !all.includes(getPartName(file)))).toEqual([]);
  expect(tiers.at(-1)).toContainEqual(expect.objectContaining({ command: "npm run test:contract" }));
});

test("an idle part has the lowest priority, and runs beside a part that runs alone", async () => {
  const { code, lines, logs } = await runFakeParts(
    [
      {
        name: "contract",
        runs: "alone",
        command: `until [ -s "${OWN_LOG_DIRECTORY}/grids.log" ]; do sleep 0.1; done`,
      },
      { name: "grids", runs: "idle", command: "nice" },
    ],
    { keepLogs: true },
  );
  expect([code, lines.at(-1)]).toEqual([0, "2 passed, 0 failed"]);
  expect(readFileSync(join(logs, "grids.log"), "utf8")).toBe("19\n");
});

test("a failed quick check ends the set-up, and no lab part begins", async () => {
  const { code, lines } = await runFakeParts([
    { name: "types", runs: "quick", command: "echo no such name; exit 2" },
    { name: "set-up", runs: "set-up", command: "sleep 600" },
    { name: "move", runs: "long", command: "true" },
  ]);
  expect(lines).toContainEqual(expect.stringMatching(/^ +no such name$/));
  expect(lines).toContain("No result, since a quick check failed: set-up, move");
  expect([code, lines.at(-1)]).toEqual([1, "0 passed, 1 failed"]);
});

test("a failed lab part keeps its log and does not stop other parts", async () => {
  const { code, lines, logs } = await runFakeParts([
    { name: "types", runs: "quick", command: "true" },
    { name: "move", runs: "long", command: "echo lost; false" },
    { name: "faults", runs: "long", command: "true" },
    { name: "model", runs: "idle", command: "true" },
  ]);
  expect(readdirSync(logs)).toEqual(["move.log"]);
  expect([code, lines.at(-1)]).toEqual([1, "3 passed, 1 failed"]);
});

test("without a lab, the last lines say what was not run, why, and how to run it", async () => {
  const { code, lines } = await runFakeParts(
    [
      { name: "types", runs: "quick", command: "true" },
      { name: "move", runs: "long", usesLab: true, command: "false" },
    ],
    { labObstacle: "Use Linux." },
  );
  expect([code, ...lines.slice(-3)]).toEqual([
    0,
    "NOT RUN: move, on real servers. Use Linux.",
    "Then run: false",
    "1 passed, 0 failed",
  ]);
});

test("a part ends if the runner gets SIGKILL", async () => {
  const { logs } = await runFakeParts([
    { name: "move", runs: "long", command: "echo $$; kill -9 $PPID; exec sleep 600" },
  ]);
  const pid = Number(readFileSync(join(logs, "move.log"), "utf8"));
  expect(pid).toBeGreaterThan(0);
  await pollUntil("the part has ended", async () => readProcessStartTime(pid) && "it still runs");
});

test("there is at most one lab for each core", async () => {
  const parts = Array.from({ length: 12 }, (_, index) => ({
    name: `move-${index}`,
    runs: "long",
    command: "echo $PULUMI_ZOOKEEPER_LAB",
  }));
  const { code, logs } = await runFakeParts(parts, { keepLogs: true });
  const labs = new Set(parts.map(({ name }) => readFileSync(join(logs, `${name}.log`), "utf8")));
  expect(code).toBe(0);
  expect([...labs].join("")).toMatch(/^(\d\n)+$/);
  expect(labs.size).toBeLessThanOrEqual(availableParallelism());
});

test("a part that hangs times out", async () => {
  const { lines } = await runFakeParts([
    { name: "contract", runs: "alone", command: "sleep 600", minutes: 0.001 },
  ]);
  expect(lines).toContainEqual(expect.stringContaining("given up after 0.001 min"));
  expect(lines.at(-1)).toBe("0 passed, 1 failed");
});

test("an unknown name of an end-to-end test is refused with all names", async () => {
  const { code, stderr } = await runAndCapture([
    process.execPath,
    join(getCheckoutDir(), "scripts/test.mjs"),
    "journeys",
    "fault",
  ]);
  expect([code, stderr]).toEqual([
    1,
    expect.stringMatching(/found "fault"; expected the name .*\n {2}faults\/cutover-faults\n/s),
  ]);
});

async function runFakeParts(parts: readonly object[], options: object = { keepLogs: false }) {
  const all = parts.map((part) => ({ minutes: 1, ...part }));
  const { code, stdout } = await evaluateModule(`
    const { runParts } = await import("${toScriptUrl("tiers/schedule.mjs")}");
    process.exitCode = (await runParts(${JSON.stringify(all)}, ${JSON.stringify(options)})) ? 0 : 1;`);
  const [logs = ""] = /(?<=Their logs are in ).*/.exec(stdout) ?? [];
  directories.push(logs);
  return { code, lines: stdout.trimEnd().split("\n"), logs };
}

function evaluateModule(program: string) {
  return runAndCapture([process.execPath, "--input-type=module", "--eval", program]);
}

function toScriptUrl(path: string): string {
  return pathToFileURL(join(getCheckoutDir(), "scripts", path)).href;
}
