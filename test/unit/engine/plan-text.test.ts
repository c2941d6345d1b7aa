/** Tests how a plan is printed for review, how fingerprints are computed, and the timeline of a run. */
import * as fc from "fast-check";
import { type JournalEvent, type Run, reconstructRuns, JOURNAL_FORMAT } from "../../../core/engine/journal";
import { describeSteps, describeStepsInFull } from "../../../core/engine/plan-text";
import { computeFingerprint } from "../../../core/engine/fingerprint";
import type { Plan } from "../../../core/engine/step";
import { formatTimeline, buildTimeline } from "../../../core/engine/timeline";
import { buildTestPlan, fakeStep } from "./fake-execution";

test("steps are numbered, hosts form one column, and the same step on several hosts is one line", () => {
  const stop = { description: "stop (follower)", undo: "start" };
  const plan = buildTestPlan(
    [fakeStep("1", { ...stop, host: "zk1" }), fakeStep("2", { ...stop, host: "zk3" })],
    [fakeStep("3", { description: "stop (leader)", host: "zk2", undo: "start" })],
    [fakeStep("4", { description: "compact", host: "zk9", undo: undefined })],
  );
  expect(describeSteps(plan)).toEqual([
    "01 zk1, zk3  stop (follower)   undo: start",
    "02 zk2       stop (leader)   undo: start",
    "03 zk9       compact",
  ]);
});

test("a fleet is abridged, except in the plan that up compares", () => {
  const steps = Array.from({ length: 150 }, (_, index) =>
    fakeStep(`${index}`, { host: `ck${index + 1}`, description: "reload", undo: undefined }),
  );
  expect(describeSteps(buildTestPlan(steps))).toEqual(["01 ck1, ck2, ck3 and 147 more  reload"]);
  expect(describeStepsInFull(buildTestPlan(steps))[0]).toContain("ck149, ck150  reload");
});

test("the point of no return is a line before its step", () => {
  const plan = buildTestPlan(
    [fakeStep("1")],
    [fakeStep("2", { description: "restart", undo: undefined, pointOfNoReturn: true })],
  );
  expect(describeSteps(plan)).toEqual([
    "01 zk1  set 1   undo: unset 1",
    "-- from here on, this run can be finished, but not undone --",
    "02 zk1  restart",
  ]);
  expect(describeSteps(plan, "-- no rollback --")[1]).toBe("-- no rollback --");
});

test("the point of no return is shown only once", () => {
  const past = { pointOfNoReturn: true } as const;
  const plan = buildTestPlan([fakeStep("1", past), fakeStep("2", past)], [fakeStep("3", past)]);
  expect(describeSteps(plan).filter((line) => line.startsWith("--"))).toHaveLength(1);
});

test("more than 99 lines are numbered with three digits, and an empty plan has no lines", () => {
  const many = buildTestPlan(...Array.from({ length: 100 }, (_, index) => [fakeStep(String(index))]));
  expect(describeSteps(many)[0]).toMatch(/^001 /);
  expect(describeSteps(buildTestPlan())).toEqual([]);
});

test("a fingerprint ignores the order of keys and undefined values", async () => {
  const object = fc.dictionary(fc.string(), fc.jsonValue({ maxDepth: 2 }));
  await fc.assert(
    fc.property(object, (value) => {
      const reversed = Object.fromEntries(Object.entries(value).reverse());
      expect(computeFingerprint({ ...reversed, gone: undefined })).toBe(computeFingerprint(value));
    }),
  );
  expect(computeFingerprint([1, 2])).not.toBe(computeFingerprint([2, 1]));
  expect(computeFingerprint({})).toMatch(/^[0-9a-f]{64}$/);
});

test("phases span from their first entry to their last, in the order in which they began", () => {
  const plan: Plan = {
    ...buildTestPlan(),
    stages: [
      { phase: "fence", steps: [fakeStep("a")] },
      { phase: "copy", steps: [fakeStep("b")] },
      { phase: "fence", steps: [fakeStep("c")] },
    ],
  };
  const events = [
    { event: "begin", format: JOURNAL_FORMAT, number: 0, owner: "ana", plan },
    { event: "intent", step: "a" },
    { event: "done", step: "a", found: "" },
    { event: "intent", step: "b" },
    { event: "failed", step: "b", reason: "" },
    { event: "intent", step: "c" },
    { event: "done", step: "c", found: "" },
    { event: "intent", step: "not in the plan" },
  ] as const;
  const spans = buildTimeline(buildRun(events));
  expect(spans.map(({ phase, seconds }) => [phase, seconds])).toEqual([
    ["fence", 5],
    ["copy", 1],
  ]);
  expect(spans[0]).toMatchObject({ from: toTimestamp(1), to: toTimestamp(6) });
  expect(formatTimeline(spans)).toBe("pre-cutover 5.0 s, copy 1.0 s");
});

test("a prepare stage that follows another phase counts towards that phase", () => {
  const phases = ["prepare", "seed", "prepare", "start"] as const;
  const stages = phases.map((phase, index) => ({ phase, steps: [fakeStep(`step ${index}`)] }));
  const run = buildRun([
    { event: "begin", format: JOURNAL_FORMAT, number: 0, owner: "ana", plan: { ...buildTestPlan(), stages } },
    ...phases.flatMap((_, index): JournalEvent[] => [
      { event: "intent", step: `step ${index}` },
      { event: "done", step: `step ${index}`, found: "" },
    ]),
  ]);
  expect(formatTimeline(buildTimeline(run))).toBe("prepare 1.0 s, first copy 3.0 s, start 1.0 s");
});

test("steps of one kind in a stage share their number, even if their descriptions differ by host", () => {
  const buildEdit = (host: string) => fakeStep(`edit /etc/${host}.xml`, { host, undo: undefined });
  const check = fakeStep("check", { kind: "other", host: "ck1", undo: undefined });
  expect(describeSteps(buildTestPlan([buildEdit("ck1"), check, buildEdit("ck2")]))).toEqual([
    "01 ck1  set edit /etc/ck1.xml",
    "01 ck2  set edit /etc/ck2.xml",
    "02 ck1  set check",
  ]);
});

function toTimestamp(seconds: number): string {
  return new Date(Date.UTC(2026, 0, 2, 3, 4, 0) + seconds * 1000).toISOString();
}

/** Builds a run whose entries are one second apart. */
function buildRun(events: readonly JournalEvent[]): Run {
  const entries = events.map((event, seq) => ({ ...event, run: "x", seq, at: toTimestamp(seq) }));
  return reconstructRuns(entries)[0] as Run;
}
