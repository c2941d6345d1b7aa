/** Tests plan execution: the order of actions, what a resumed run trusts, and that a kill at any moment is harmless. */
import { MigrationError } from "../../../core/engine/errors";
import { execute, StepFailed } from "../../../core/engine/execute";
import { another, begin, handlers, MemoryStore, planOf, Settings, step } from "./scene";

const THREE = planOf([step("a")], [step("b1"), step("b2")], [step("c")]);

test("each step is journaled, observed, applied and observed again", async () => {
  const [runtime, store] = [new Settings(), new MemoryStore()];
  const execution = await begin(planOf([step("a")]), runtime, store);
  const results = await execute(execution);
  expect(runtime.notes).toEqual(["observe a", "apply a", "observe a"]);
  expect(store.entries.map((entry) => entry.event)).toEqual(["begin", "intent", "done", "end"]);
  expect(store.entries.map((entry) => entry.seq)).toEqual([0, 1, 2, 3]);
  expect(results.get("a")).toEqual({ made: "a" });
  expect(execution.said).toEqual([expect.stringMatching(/^zk1 {2}set a {2}\d+\.\d s$/)]);
  expect(store.runs[0]).toMatchObject({ outcome: "done", owner: "ana" });
});

test("a stage's intents are journaled before its steps run, and stages do not overlap", async () => {
  const [runtime, store] = [new Settings(), new MemoryStore()];
  await execute(await begin(THREE, runtime, store));
  const steps = store.entries.map((entry) =>
    "step" in entry ? `${entry.event} ${entry.step}` : entry.event,
  );
  expect(steps.slice(0, 5)).toEqual(["begin", "intent a", "done a", "intent b1", "intent b2"]);
  expect(steps.slice(5, 7).sort()).toEqual(["done b1", "done b2"]);
  expect(steps.slice(7)).toEqual(["intent c", "done c", "end"]);
  expect(runtime.only("apply").at(-1)).toBe("c");
});

test("a step that is already done is not applied, and takes its result from the observation", async () => {
  const [runtime, store] = [new Settings(), new MemoryStore()];
  runtime.values.set("a", "set");
  const execution = await begin(planOf([step("a")]), runtime, store);
  const results = await execute(execution);
  expect(runtime.notes).toEqual(["observe a"]);
  expect(results.get("a")).toEqual({ from: "observe" });
  expect(execution.said).toEqual(["zk1  set a  already done"]);
});

test("a failure waits for the other steps of its stage, stops later stages, and is journaled", async () => {
  const [runtime, store] = [new Settings(), new MemoryStore()];
  runtime.failing.add("apply b1");
  await expect(execute(await begin(THREE, runtime, store))).rejects.toThrow("apply b1 failed");
  expect(runtime.values.get("b2")).toBe("set");
  expect(runtime.values.has("c")).toBe(false);
  expect(store.entries).toContainEqual(
    expect.objectContaining({ event: "failed", step: "b1", reason: "apply b1 failed" }),
  );
  expect(store.entries).toContainEqual(expect.objectContaining({ event: "done", step: "b2" }));
  expect(store.runs[0]?.outcome).toBeUndefined();
});

test("a step without effect fails with its observation, and a step's error keeps its host and cause", async () => {
  const idle = { ...handlers, set: { ...handlers["set"]!, apply: async () => undefined } };
  const execution = await begin(planOf([step("a")]), new Settings(), new MemoryStore());
  const error = await execute({ ...execution, handlers: idle }).catch((reason: unknown) => reason);
  expect(error).toBeInstanceOf(StepFailed);
  expect((error as StepFailed).message).toBe(
    "zk1: set a: did not have the expected effect: nothing [step-without-effect]",
  );

  const cause = new MigrationError("fake-failure", "the disk is full");
  const refusing = { ...handlers, set: { ...handlers["set"]!, apply: () => Promise.reject(cause) } };
  const again = await begin(planOf([step("a")]), new Settings(), new MemoryStore());
  await expect(execute({ ...again, handlers: refusing })).rejects.toMatchObject({
    message: "zk1: set a: the disk is full [fake-failure]",
    cause,
  });
});

test("a step can read an earlier step's result, and a missing result or handler throws", async () => {
  const reading = {
    ...handlers,
    read: {
      ...handlers["set"]!,
      apply: async ({ result }: { result(id: string): unknown }) => ({ got: result("a") }),
    },
  } as typeof handlers;
  const plan = planOf([step("a")], [step("b", { kind: "read" })]);
  const runtime = new Settings();
  runtime.values.set("b", "other");
  const execution = await begin(plan, runtime, new MemoryStore());
  await expect(execute({ ...execution, handlers: reading })).rejects.toThrow("other [step-without-effect]");
  const lonely = await begin(planOf([step("b", { kind: "read" })]), new Settings(), new MemoryStore());
  await expect(execute({ ...lonely, handlers: reading })).rejects.toThrow('step "b" needs the result of "a"');
  const unknown = await begin(planOf([step("x", { kind: "nobody's" })]), new Settings(), new MemoryStore());
  await expect(execute(unknown)).rejects.toThrow('no handler for steps of kind "nobody\'s"');
});

describe("resuming after a kill", () => {
  // Appends of the plan below: begin; intent a; done a, intents b1 b2; done b1 b2, intent c; done c, end.
  const whole = 5;

  test.each(Array.from({ length: whole }, (_, index) => index))(
    "after a kill before append %i, resuming completes the plan without repeating finished steps",
    async (left) => {
      const [runtime, store] = [new Settings(), new MemoryStore()];
      const execution = await begin(THREE, runtime, store);
      store.left = left;
      const killed = await execute(execution).then(
        () => false,
        () => true,
      );
      expect(killed).toBe(left < whole - 1);
      store.left = Infinity;
      const done = new Set(store.runs[0]!.results.keys());
      runtime.notes.length = 0;
      await execute(another(runtime, store));
      expect([...runtime.values.keys()].sort()).toEqual(["a", "b1", "b2", "c"]);
      expect(runtime.only("apply").filter((id) => done.has(id))).toEqual([]);
      expect(store.runs[0]).toMatchObject({ outcome: "done", restarted: false });
      expect([...store.runs[0]!.results.keys()].sort()).toEqual(["a", "b1", "b2", "c"]);
    },
  );

  const LASTING = planOf([step("stop", { lasting: true })], [step("copy")], [step("start")]);

  async function stoppedAfterCopy() {
    const [runtime, store] = [new Settings(), new MemoryStore()];
    runtime.failing.add("apply start");
    await expect(execute(await begin(LASTING, runtime, store))).rejects.toThrow("apply start failed");
    runtime.failing.clear();
    runtime.notes.length = 0;
    return { runtime, store };
  }

  test("a lasting step that is still in effect is observed but not applied again", async () => {
    const { runtime, store } = await stoppedAfterCopy();
    await execute(another(runtime, store));
    expect(runtime.only("apply")).toEqual(["start"]);
  });

  test("the run refuses to start over while a host is unreachable, changes nothing, and explains what to do", async () => {
    const [runtime, store] = [new Settings(), new MemoryStore()];
    const stops = [step("stop", { lasting: true }), step("stop zk2", { host: "zk2", lasting: true })];
    const plan = planOf(stops, [step("copy")], [step("start")]);
    runtime.failing.add("apply start");
    await expect(execute(await begin(plan, runtime, store))).rejects.toThrow("apply start failed");
    runtime.failing.clear();
    runtime.values.delete("stop");
    runtime.notes.length = 0;
    const set = handlers["set"]!;
    runtime.unreachable.add("zk2");
    const again = {
      ...another(runtime, store),
      handlers: { set: { ...set, canResumeWithoutHost: async () => true } },
    };
    await expect(execute(another(runtime, store))).rejects.toThrow("zk2: no route");
    await expect(execute(again)).rejects.toThrow(
      'zk1: "set stop" is no longer in effect: nothing. The run would have to start over, but cannot reach zk2. ' +
        "Bring the host back and run the same command again. Or run pulumi up with the other side active: that keeps " +
        "what was written there.",
    );
    expect(runtime.only("apply")).toEqual([]);
    expect(store.runs[0]?.restarted).toBe(false);
  });

  test("when a lasting step was reverted, the run starts over and applies every step again", async () => {
    const { runtime, store } = await stoppedAfterCopy();
    runtime.values.delete("stop");
    const execution = another(runtime, store);
    await execute(execution);
    expect(execution.said[0]).toBe('zk1: "set stop" is no longer in effect: nothing; starting over');
    expect(runtime.only("apply")).toEqual(["stop", "copy", "start"]);
    expect(store.runs[0]).toMatchObject({ outcome: "done", restarted: true });
  });

  test.each([
    ["before", "apply copy", ["stop", "copy", "start"]],
    ["after", "apply start", ["start"]],
  ])(
    "a step that holds until a later step is rechecked only until that step begins (resumed %s it began)",
    async (_, failing, applied) => {
      const plan = planOf([step("stop", { holdsUntil: "start" })], [step("copy")], [step("start")]);
      const [runtime, store] = [new Settings(), new MemoryStore()];
      runtime.failing.add(failing);
      await expect(execute(await begin(plan, runtime, store))).rejects.toThrow(`${failing} failed`);
      runtime.failing.clear();
      runtime.notes.length = 0;
      runtime.values.delete("stop");
      await execute(another(runtime, store));
      expect(runtime.only("apply")).toEqual(applied);
    },
  );

  test.each([
    ["has ended", "start", ["start", "ask"]],
    ["still serves", "copy", ["ask"]],
  ])(
    "if a server that was started earlier %s, the run resumes from the right step",
    async (_, gone, applied) => {
      const plan = planOf(
        [step("copy")],
        [step("start", { startsAgain: true })],
        [step("observe")],
        [step("ask")],
      );
      const [runtime, store] = [new Settings(), new MemoryStore()];
      runtime.failing.add("apply ask");
      await expect(execute(await begin(plan, runtime, store))).rejects.toThrow("apply ask failed");
      runtime.failing.clear();
      runtime.notes.length = 0;
      runtime.values.delete(gone);
      await execute(another(runtime, store));
      expect(runtime.only("apply")).toEqual(applied);
      expect(store.runs[0]).toMatchObject({ outcome: "done", restarted: false });
    },
  );

  test("a run that is killed again after starting over still distrusts the first attempt", async () => {
    const { runtime, store } = await stoppedAfterCopy();
    runtime.values.delete("stop");
    store.left = 3; // restarted; intent stop; done stop, intent copy
    await expect(execute(another(runtime, store))).rejects.toThrow("killed");
    store.left = Infinity;
    runtime.notes.length = 0;
    await execute(another(runtime, store));
    expect(runtime.only("apply")).toEqual(["copy", "start"]);
  });
});

test("a run that stops before a phase is unfinished, and another process continues there", async () => {
  const [runtime, store] = [new Settings(), new MemoryStore()];
  const { stages, ...rest } = planOf([step("a")]);
  const plan = { ...rest, stages: [...stages, { phase: "fence" as const, steps: [step("b")] }] };
  await execute({ ...(await begin(plan, runtime, store)), before: "fence" });
  expect([runtime.only("apply"), store.runs[0]?.outcome]).toEqual([["a"], undefined]);
  expect([...(store.runs[0]?.results.keys() ?? [])]).toEqual(["a"]);
  await execute(another(runtime, store));
  expect([runtime.only("apply"), store.runs[0]?.outcome]).toEqual([["a", "b"], "done"]);
});
