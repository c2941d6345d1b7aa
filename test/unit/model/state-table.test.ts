/** Interrupts runs in the states of docs/internals/interrupted-runs.md, and checks what the commands say and do there. */
import { buildCommandArgs, runRecover, runStatus } from "./operator";
import { formatStatus } from "../../../cli/status";
import { moveData } from "../../../core/operations/migration/move";
import { recoverUnattended } from "../../../core/operations/migration/recovery/unattended-recovery";
import { parseCommand, parseSequence } from "./explorer/sequence";
import { createSimulator, toInterrupter } from "./explorer/simulation";
import { runInVirtualTime } from "./operator-process";
import { prepareCluster, SCENARIOS } from "./scenarios";

const simulate = createSimulator({ property: "one state" });
const MIGRATE = "up; up active=target";
const ARMED = `consumer=true; ${MIGRATE} @ intent tail#1 @ kill`;

async function reach(sequence: string) {
  const simulation = await simulate(parseSequence(sequence));
  expect(simulation.failures).toEqual([]);
  return simulation;
}

test.each([
  ["standby", "default; up; standby", { move: "standby", serving: "source", end: "succeeded" }],
  [
    "preparing",
    `default; ${MIGRATE} @ intent seed#1 @ kill`,
    { move: "preparing", serving: "source", end: "succeeded" },
  ],
  [
    "consumers paused",
    `consumer=true; ${MIGRATE} @ intent pause writers of app 1#2 @ kill`,
    { serving: "source", end: "succeeded" },
  ],
  ["armed", `default; ${MIGRATE} @ intent tail#1 @ kill`, { serving: "source", end: "succeeded" }],
  ["committing", `default; ${MIGRATE} @ intent commit#2 @ kill`, { serving: "target", end: "succeeded" }],
  [
    "committed",
    `consumer=true; ${MIGRATE} @ intent keep forwarding zk-old3#2 @ kill`,
    { serving: "target", end: "succeeded" },
  ],
  [
    "undoing cutover",
    `${ARMED}; recover-writes @ undoing arm zk-old3#2 @ kill`,
    { serving: "source", end: "succeeded" },
  ],
  [
    "undoing pause",
    `${ARMED}; recover-writes @ undoing pause writers of app 1#2 @ kill`,
    { serving: "source", end: "succeeded" },
  ],
  [
    "undoing",
    `${ARMED}; recover-writes @ undone pause writers of app 1#2 @ kill`,
    { move: "undoing", serving: "source", end: "succeeded" },
  ],
  [
    "tidying",
    `default; ${MIGRATE} @ intent seed#2 @ kill; power-off zk-new1; up active=source`,
    { move: "tidying", serving: "source", end: "succeeded" },
  ],
  [
    "restarting on own files",
    `consumer=true; ${MIGRATE}; power-off zk-new1 zk-new2 zk-new3; up active=source acceptLoss=shown @ intent pause writers of app 1#2 @ kill`,
    { move: "restarting on own files", serving: expect.not.stringMatching(/source|target/), end: "failed" },
  ],
])("recover follows the table in the state %s", async (state, sequence, expected) => {
  const { driver } = await reach(sequence);
  expect((await driver.status()).state?.move?.state).toBe(state);
  const { end } = await driver.recoverWrites();
  const after = await driver.status();
  expect({ move: after.state?.move?.state, serving: after.serving, end }).toEqual(expected);
});

test.each([
  ["paused", "consumer=true"],
  ["stopped", "consumer=true forwarding=false"],
])("only the background recovery resumes a consumer that is %s", async (state, topology) => {
  const { driver } = await reach(`${topology}; ${MIGRATE} @ intent commit#2 @ kill`);
  expect((await driver.recoverWrites()).error).toContain(`(state: ${state})`);
  await driver.recoverInBackground();
  expect((await driver.status()).state).toEqual({ consumers: { app: "settled" } });
});

test.each(["default", "consumer=true"])(
  "the last lines of a run that leaves writes paused name the state that status finds: %s",
  async (topology) => {
    const simulation = await reach(`${topology}; up`);
    const command = parseCommand("up active=target @ intent commit#1 @ drop-ssh 900 zk-new1 zk-new2 zk-new3");
    const { outcome } = await simulation.perform(command, toInterrupter(command));
    const { state } = await simulation.driver.status();
    expect(outcome?.error).toContain(
      `(state: ${state?.move?.state}).\n  Resume writes first: pulumi-zookeeper recover`,
    );
  },
);

test("the background recovery repoints a consumer that has no writers to resume", async () => {
  const scenario = {
    ...SCENARIOS.find(({ title }) => title === "migration (snapshot)")!,
    // The move itself would repoint a version that needs only a reload.
    replicas: "ClickHouse 18.16",
  } as const;
  const command = { ...scenario, active: "target" } as const;
  const [cluster, args] = [await prepareCluster(scenario), buildCommandArgs(command)];
  const caller = { log: () => undefined };
  await runInVirtualTime(cluster, undefined, () => moveData(args, "target", caller));
  expect(await runRecover(cluster, command)).toContain("(state: cut off)");
  await runInVirtualTime(cluster, undefined, () => recoverUnattended(args, caller, { timeoutMs: 0 }));
  expect((await runStatus(cluster, command)).level).toBe("ok");
});

test("status does not call a half-done migration one that has yet to begin", async () => {
  const { driver } = await reach(`default; ${MIGRATE} @ intent seed#1 @ kill`);
  const printed = formatStatus({ ...(await driver.status()), configured: "target" });
  expect(printed).toMatch(/^State +move to the target: preparing$/m);
  expect(printed).not.toContain("would migrate");
});

describe("a preview says whether sessions survive", () => {
  async function preview(sequence: string, edits: string): Promise<string> {
    const result = await (await reach(sequence)).perform(parseCommand(`preview ${edits}`));
    expect(result.preview?.end).toBe("succeeded");
    return Object.values(result.preview!.output).join("\n");
  }

  test.each([
    ["default; up", "active=target", /^Disconnects .*; sessions are kept$/m],
    ["forwarding=false; up", "active=target", /^Disconnects +all sessions end; each client once/m],
    [`default; ${MIGRATE}`, "active=source", /^Data +replicated live[^]*; sessions are kept$/m],
    [`default; ${MIGRATE}`, "finalized=true", /^Sessions +are kept/m],
    [`default; ${MIGRATE}`, "heap=2g", /^Disconnects .*; sessions are kept\./m],
    [`default; ${MIGRATE} @ intent tail#1 @ kill`, "active=source", /^Sessions +are kept, unless/m],
    [`default; ${MIGRATE} @ intent keep forwarding zk-old3#2 @ kill`, "", /^Disconnects +no client again/m],
  ])("%s; preview %s", async (sequence, edits, expected) => {
    expect(await preview(sequence, edits)).toMatch(expected);
  });

  test("a rollback by snapshot that first discards a standby does not promise to keep the sessions", async () => {
    const shown = await preview(`default; ${MIGRATE}; standby; power-off zk-new3`, "active=source");
    expect(shown).toMatch(/^Undoes [^]*^Disconnects +all sessions end; each client once/m);
    expect(shown).not.toContain("are kept");
  });

  test("a rollback with a dead new host names the snapshot, and refuses nobody", async () => {
    const shown = await preview(`default; ${MIGRATE}; power-off zk-new3`, "active=source");
    expect(shown).toMatch(/^Data +copied by snapshot$/m);
    expect(shown).toMatch(/^Disconnects +all sessions end; each client once/m);
    expect(shown).toContain("whoever else uses zk-new3: these clients could not be listed");
    expect(shown).not.toContain("refused");
  });
});
