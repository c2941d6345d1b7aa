/** The program behind `npm test` and `.ci/run`. The parts that it runs here are fakes: shell commands that boot no lab. */
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { availableParallelism } from "node:os";
import { basename, join } from "node:path";
import { pathToFileURL } from "node:url";
import { parse } from "yaml";
import { getCheckoutDir } from "../lab/layout";
import { readProcessStartTime } from "../lab/processes";
import { runAndCapture } from "../lab/shell";
import { pollUntil } from "../lab/wait";

const directories: string[] = [];
afterAll(() => directories.forEach((directory) => rmSync(directory, { recursive: true, force: true })));

test("each tier includes the one before, and the release gate has every end-to-end file", async () => {
  const { stdout } = await evaluateModule(`
    const { listTierParts } = await import("${toScriptUrl("tiers/parts.mjs")}");
    const tiers = ["check", "test", "ci", "release", "nightly"];
    console.log(JSON.stringify(tiers.map((tier) => listTierParts(tier).map(({ name }) => name))));`);
  const [check = [], test = [], ci = [], release = [], nightly = []] = JSON.parse(stdout) as string[][];
  expect(ci).toEqual(expect.arrayContaining([...check, ...test]));
  expect(release).toEqual(expect.arrayContaining(ci));
  expect(nightly).toEqual(expect.arrayContaining(release));
  expect(new Set(nightly).size).toBe(nightly.length);

  const files = readdirSync(join(getCheckoutDir(), "test/e2e"), { recursive: true, encoding: "utf8" });
  const listMissingFrom = (tier: readonly string[]) =>
    files.filter((file) => file.endsWith(".test.ts") && !tier.includes(basename(file, ".test.ts")));
  expect(listMissingFrom(nightly)).toEqual([]);
  expect(listMissingFrom(release)).toEqual([]);
});

test("the nightly shards run every part once, and each sets up and builds", async () => {
  const workflow = parse(readFileSync(join(getCheckoutDir(), ".github/workflows/nightly.yml"), "utf8")) as {
    jobs: { run: { strategy: { matrix: { shard: number[] } } } };
  };
  const numbers = workflow.jobs.run.strategy.matrix.shard;
  const { stdout } = await evaluateModule(`
    const { listTierParts, selectShard } = await import("${toScriptUrl("tiers/parts.mjs")}");
    const parts = listTierParts("nightly");
    const shards = ${JSON.stringify(numbers)}.map((number) => selectShard(parts, number + "/${numbers.length}"));
    console.log(JSON.stringify([parts, ...shards].map((list) => list.map(({ name }) => name))));`);
  const [all = [], ...shards] = JSON.parse(stdout) as string[][];
  const preparation = ["build", "set-up"];
  for (const shard of shards) expect(shard).toEqual(expect.arrayContaining(preparation));
  const dealt = shards.flat().filter((name) => !preparation.includes(name));
  expect([...preparation, ...dealt].sort()).toEqual(all.sort());
});

test.each(["0/4", "5/4", "2"])("the shard %s is refused", async (shard) => {
  const program = join(getCheckoutDir(), "scripts/test.mjs");
  const { code, stderr } = await runAndCapture([process.execPath, program, "--nightly", "--shard", shard]);
  expect([code, stderr]).toEqual([1, expect.stringContaining(`--shard: found "${shard}"; expected N/TOTAL`)]);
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
    { name: "model", runs: "beside", command: "true" },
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
