/**
 * Tests what the operator sees in a terminal: the review, ^C during the pause, the resumed run, and the
 * rollback. The last screen must always show the state and the next command. Also tests that a second operator is
 * refused by the lock, and a kill of only the CLI.
 *
 * Each checked command runs once in a terminal of 100 columns. Pulumi records its events, and replays them at other
 * widths.
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { moveData } from "../../../core/operations/migration/move";
import { buildLabArguments } from "../../lab/arguments";
import { readCommandLine, listSessionPids, readProcessStartTime } from "../../lab/processes";
import { TerminalRun } from "../../lab/terminal";
import { pollUntil } from "../../lab/wait";
import { parseMigration } from "../../unit/inputs";
import { expectSuccess } from "../harness/expect";
import { createMigrationHold, WAIT_WHILE_HELD, type Hold } from "../harness/hold";
import { useStage } from "../harness/stage";

const WIDTHS = [80, 120];
/** The limit of the preview's diagnostics at each width. */
const MAX_REVIEW_LINES = [42, 32];
const ROWS = 50;
/** How long the provider may take to exit after the Pulumi CLI is killed. It checks for the CLI once a second. */
const PROVIDER_EXIT_TIMEOUT_MS = 20_000;

// A test can hold the run at the start of the write pause, on ck1, or at its end, on ck2.
const stage = useStage({ scenario: "clickhouse-single", strategy: "snapshot", systemd: true });
beforeAll(() => configureStack());

function configureStack(change?: Parameters<typeof stage.configure>[0]): void {
  stage.configure((config) => {
    const { clickhouse } = config["consumers"] as { clickhouse: { writers: object } };
    clickhouse.writers = {
      pause: [{ run: WAIT_WHILE_HELD, on: "ck1" }],
      resume: [{ run: WAIT_WHILE_HELD, on: "ck2" }],
    };
    change?.(config);
  });
}

const directory = mkdtempSync(join(tmpdir(), "terminal-"));
const events = join(directory, "events");
afterAll(() => rmSync(directory, { recursive: true, force: true }));

let run: TerminalRun | undefined;
let lastHold: Hold | undefined;
afterEach(async () => {
  run?.end();
  // A failed test may leave its migration suspended, which would block the next test's migration too.
  await lastHold?.release();
});

async function holdOn(name: string): Promise<Hold> {
  lastHold = await createMigrationHold(stage.lab, [{ name }]);
  return lastHold;
}

function startInTerminal(args: readonly string[], columns = 100): TerminalRun {
  run = new TerminalRun(stage.pulumi, args, { columns, rows: ROWS });
  return run;
}

async function expectRunSucceeds(started: TerminalRun): Promise<TerminalRun> {
  expect([await started.done, started.screen]).toEqual([0, expect.any(String)]);
  return started;
}

const runInTerminal = (args: readonly string[], columns?: number) =>
  expectRunSucceeds(startInTerminal(args, columns));

function startInTerminalWithEventLog(args: readonly string[]): TerminalRun {
  rmSync(events, { force: true });
  return startInTerminal([...args, "--event-log", events]);
}

/** Replays the recorded events at each terminal width, and returns the finished runs. */
async function replayEventsAtAllWidths(command = ""): Promise<TerminalRun[]> {
  const kind = { preview: ["update", "--preview"] }[command] ?? ["update"];
  const screens: TerminalRun[] = [];
  for (const columns of WIDTHS)
    screens.push(await runInTerminal(["replay-events", ...kind, events], columns));
  return screens;
}

/**
 * Runs a command, and expects all patterns on its last screen at every width.
 * @returns the runs at all widths
 */
async function runAndExpectScreens(
  args: readonly string[],
  ...patterns: readonly RegExp[]
): Promise<TerminalRun[]> {
  const screens = [
    await expectRunSucceeds(startInTerminalWithEventLog(args)),
    ...(await replayEventsAtAllWidths(args[0])),
  ];
  expectScreensMatch(screens, patterns);
  return screens;
}

function expectScreensMatch(screens: readonly TerminalRun[], patterns: readonly RegExp[]): void {
  for (const { text } of screens) {
    for (const pattern of patterns) expect(text.replace(/\n +/g, " ")).toMatch(pattern);
    expect(text).not.toContain("Undefined value");
  }
}

test("the review fits on a screen, and its lines break between words", async () => {
  const screens: TerminalRun[] = [];
  for (const columns of WIDTHS) screens.push(await runInTerminal(["preview"], columns));
  console.log(screens[0]?.fullOutput);
  expectScreensMatch(screens, [
    /PREVIEW +checks passed; no changes were made/,
    /WRITES PAUSE +about \d+ s, aborted after \d+ s/,
    /Follow +tail -F \S+progress\.log/,
    /Next +pulumi-zookeeper plan lists the details; then pulumi up/,
  ]);
  // Drops the continuation of the report's path, which in the lab is longer than a line.
  const reviews = screens.map(({ fullOutput }) =>
    fullOutput
      .slice(fullOutput.indexOf("Diagnostics:"), fullOutput.indexOf("Outputs:"))
      .replace(/( Page .*)\n\S+/, "$1")
      .trim(),
  );
  for (const [index, review] of reviews.entries()) {
    expect(review).toMatch(/Rollback +pulumi config set active source/);
    expect(review.split("\n").length).toBeLessThanOrEqual(MAX_REVIEW_LINES[index]!);
  }
  // Every line must be indented: an unindented line would mean that the terminal had wrapped an overlong line.
  for (const review of reviews) expect(review).not.toMatch(/\n\S/);
});

test("an error is printed once, whether a check throws it or a step fails", async () => {
  const countOnFailedScreen = async (args: readonly string[], text: string) => {
    const failed = startInTerminal(args);
    expect([await failed.done, failed.screen]).not.toEqual([0, expect.any(String)]);
    const output = failed.fullOutput.slice(failed.fullOutput.indexOf("Diagnostics:"));
    return output.replace(/\s+/g, " ").split(text).length - 1;
  };
  configureStack((config) => {
    const { hosts } = config["source"] as { hosts: Record<string, { connection: object }> };
    for (const { connection } of Object.values(hosts))
      Object.assign(connection, { port: 1, dialErrorLimit: 1 });
  });
  const ofCheck = await countOnFailedScreen(["preview"], "[ssh-unreachable]");
  configureStack(
    (config) => (config["verify"] = { clickhouse: [{ run: "echo $((6 * 7)) failures; false", on: "ck1" }] }),
  );
  const ofStep = await countOnFailedScreen(["up", "--yes", "--skip-preview"], "42 failures");
  configureStack();
  expect({ ofCheck, ofStep }).toEqual({ ofCheck: 1, ofStep: 1 });
});

test("^C in the pause reports that writes are paused, up continues, and ends with a status summary", async () => {
  const hold = await holdOn("ck1");
  const up = startInTerminalWithEventLog(["up", "--yes", "--skip-preview"]);
  await hold.waitUntilReached();
  await up.waitForScreen(/ WRITES PAUSED for \d+ s +ck1 +pause writers of clickhouse/);
  const { stdout: status } = await stage.runCli("status");
  expect(status).toMatch(
    /^RUNNING +\S+@\S+, pid \d+, since [^]*to the target, step \d+ of \d+\n[^]*paused for \d+ s/,
  );
  expect(status).not.toMatch(/pulumi up|recover|half done/);
  expect(readFileSync(join(stage.pulumi.reports, "progress.log"), "utf8")).toMatch(
    /WRITES PAUSED {2}source → target {2}fence: ck1.*zk-old1/,
  );
  up.interrupt();
  await up.waitForScreen(/press \^C again/);
  up.interrupt();
  expect(await up.done).not.toBe(0);
  expectScreensMatch(
    [up, ...(await replayEventsAtAllWidths("up"))],
    [
      /WRITES ARE PAUSED: clickhouse cannot write/,
      /Continue to target: run the same command again\./,
      /pulumi config set active source && pulumi up/,
    ],
  );
  await hold.release();

  await runInTerminal(["cancel", "--yes"]);
  const [finished] = await runAndExpectScreens(
    ["up", "--yes", "--skip-preview"],
    /DONE +the target is active; writes were paused for [\d.]+ s/,
    /WRITES RESUMED: clickhouse/,
    /Rollback +pulumi config set active source && pulumi up/,
  );
  expect(finished?.fullOutput).not.toMatch(/^ (\d+:\d\d|WRITES PAUSED for) /m);
  const [, shown] = /writes were paused for ([\d.]+) s/.exec(finished?.fullOutput ?? "") ?? [];
  expect((await stage.pulumi.outputs())["writePauseSeconds"]).toEqual({ clickhouse: Number(shown) });
  await runAndExpectScreens(["preview"], /nothing to do: the target is active/);

  // Clears the pending operations, or Pulumi would keep warning about the interrupted run.
  await runInTerminal(["refresh", "--clear-pending-creates", "--yes", "--non-interactive"]);
});

test("the preview of destroy warns of the rollback", async () => {
  const preview = await runInTerminal(["destroy", "--preview-only"]);
  expectScreensMatch([preview], [/onDestroy +: "ROLLS BACK and PAUSES WRITES/]);
});

test("a second operator is refused during a rollback, and the next up resumes after only the CLI is killed", async () => {
  await runInTerminal(["config", "set", "active", "source"]);
  const hold = await holdOn("ck2");
  const up = stage.pulumi.start(["up", "--yes", "--skip-preview"]);
  await hold.waitUntilReached();
  const held = moveData(parseMigration(buildLabArguments(stage.lab.inventory)), "source", {
    log: () => undefined,
  });
  await expect(held).rejects.toThrow("[lock-held]");

  const provider = findProviderPids(up.pid);
  expect(provider.length).toBeGreaterThan(0);
  up.killCli();
  await pollUntil(
    "the provider ends with its CLI",
    async () => provider.filter((pid) => readProcessStartTime(pid) !== undefined).join(", ") || undefined,
    PROVIDER_EXIT_TIMEOUT_MS,
  );
  await up.done;
  await hold.release();

  expectSuccess(await stage.pulumi.run(["cancel", "--yes"]));
  const second = expectSuccess(await stage.pulumi.run(["up", "--yes"]));
  expect(second).toContain("resuming: repoint clickhouse to the source");
});

/** Returns the pids of the dynamic provider and of the processes that launched it. */
function findProviderPids(session: number): number[] {
  return listSessionPids(session).filter((pid) => readCommandLine(pid).includes("dynamic-provider"));
}
