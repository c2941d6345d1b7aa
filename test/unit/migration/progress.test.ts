/** Tests the lines that announce the phases of a run. */
import { showWhileRunning } from "../../../core/engine/progress";
import { execute } from "../../../core/engine/execute";
import type { PhaseEvent } from "../../../core/engine/progress";
import type { Plan } from "../../../core/engine/step";
import { undoRun } from "../../../core/engine/undo";
import { createCaller, formatPhase, setProgressSink } from "../../../core/migration/session/progress";
import { beginExecution, buildTestPlan, FakeRuntime, fakeStep, MemoryStore } from "../engine/fake-execution";

test("each phase and the undo name the direction and the hosts", async () => {
  const buildSteps = (id: string, ...hosts: string[]) =>
    hosts.map((host) => fakeStep(`${id} ${host}`, { host }));
  const plan: Plan = {
    ...buildTestPlan(),
    operation: { kind: "repoint", consumer: "events", to: "source" },
    stages: [
      { phase: "repoint", steps: buildSteps("edit", "ck10", "ck2") },
      { phase: "repoint", steps: buildSteps("reload", "ck1", "ck2") },
      { phase: "release", steps: buildSteps("resume", "ops") },
    ],
  };
  const lines: string[] = [];
  const progress = {
    log: () => undefined,
    begin: (event: PhaseEvent) => void lines.push(formatPhase(event)),
  };
  const store = new MemoryStore();
  const execution = { ...(await beginExecution(plan, new FakeRuntime(), store)), progress };
  await execute(execution);
  await undoRun(store.runs[0]!, execution);
  expect(lines).toEqual([
    "target → source  repoint the consumer: ck1, ck2, ck10",
    "target → source  resume the writers: ops",
    "target → source  undo what was done: ck1, ck2, ck10, ops",
  ]);
});

test("an installation has no direction", () => {
  expect(formatPhase({ phase: "install", operation: { kind: "install" }, hosts: ["zk1"] })).toBe(
    "install the servers: zk1",
  );
});

test("every line begins with the pause, from the first stage that blocks writes until the clean-up", async () => {
  const lines: string[] = [];
  const activities: string[] = [];
  setProgressSink(
    ({ text, passing }) => {
      if (!passing || text.includes("pin")) lines.push(text.replace(/[\d:]{8} {2}| {2}[\d.]+ s$/g, ""));
    },
    { onActivity: (_, activity) => void activities.push(activity) },
  );
  const stages = (
    [
      ["start", "seed"],
      ["fence", "arm"],
      ["fence", "freeze"],
      ["start", "start"],
      ["cutover", "pin"],
      ["clean up", "retire"],
    ] as const
  ).map(([phase, id]) => ({
    phase,
    steps: [
      fakeStep(id, {
        host: id === "pin" ? "zk1" : "localhost",
        description: id,
        role: id === "freeze" ? "fence" : "prepare",
      }),
    ],
  }));
  const plan: Plan = { ...buildTestPlan(), operation: { kind: "install" }, stages };
  const execution = await beginExecution(plan, new FakeRuntime(), new MemoryStore());
  await execute({ ...execution, progress: createCaller(undefined) });
  expect(lines).toEqual([
    "start and verify the servers",
    "prepare the cutover (writes continue)",
    "WRITES PAUSED  stop the writes",
    "WRITES PAUSED  start and verify the servers",
    "WRITES PAUSED  cut over: zk1",
    "WRITES PAUSED  zk1  pin",
    "clean up",
  ]);
  expect(activities.filter((line) => !line.endsWith(" s"))).toEqual([
    "seed",
    "arm",
    "freeze",
    "start",
    "zk1  pin",
    "retire",
  ]);
});

test("a step that takes long is shown until it ends", () => {
  const lines: string[] = [];
  jest.useFakeTimers();
  try {
    const progress = { log: (line: string) => void lines.push(line), statusIntervalMs: 10_000 };
    const stop = showWhileRunning(progress, { ...fakeStep("start"), host: "zk1", description: "start" });
    jest.advanceTimersByTime(25_000);
    stop();
    jest.advanceTimersByTime(25_000);
  } finally {
    jest.useRealTimers();
  }
  expect(lines).toEqual(["zk1  start  running for 10 s", "zk1  start  running for 20 s"]);
});

test("the commit announces that writes have resumed only if the old addresses are forwarded", () => {
  const lines: string[] = [];
  setProgressSink(({ text }) => void lines.push(text));
  const clientPause = { from: "2026-01-31T01:10:22.000Z", to: "2026-01-31T01:10:22.700Z", abortedMs: [] };
  for (const route of [{ forwards: true }, {}]) {
    const plan = { ...buildTestPlan(), route } as Plan;
    createCaller(undefined).step?.({
      step: fakeStep("commit"),
      state: "done",
      plan,
      seconds: 0,
      result: { clientPause },
    });
  }
  expect(lines).toEqual([expect.stringMatching(/^[\d:]{8} {2}WRITES RESUMED: ZooKeeper$/)]);
});
