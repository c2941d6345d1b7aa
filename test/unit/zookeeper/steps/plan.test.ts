/** The order of a move, in both directions. The recorded text is what the reviewer reads. */
import { describeSteps } from "../../../../core/engine/plan-text";
import type { Stage } from "../../../../core/engine/step";
import type { MoveArgs, MoveFacts } from "../../../../core/zookeeper/steps/definition/move";
import { planMove } from "../../../../core/migration/plan/whole-ensemble";
import { step } from "../../engine/scene";
import { ensemble, existing } from "../samples";
import type { Route } from "../../../../core/engine/route";
import { ensembleOf } from "../../../../core/zookeeper/server/ensemble-of";
import { namesIn } from "../../../../core/zookeeper/server/ensemble";

const source = ensembleOf("source", { ...existing, clientPort: 2181 });
const target = ensembleOf("target", ensemble());
const pause: Stage = {
  phase: "fence",
  steps: [step("pause", { host: "ops", description: "pause writers" })],
};

const FORWARD: Route = { to: "target", strategy: "snapshot", fromKeepsServing: false, toServesOthers: false };

function plan(args: Partial<MoveArgs> = {}, facts: Partial<MoveFacts> = {}) {
  return planMove(
    {
      route: FORWARD,
      from: source,
      to: target,
      consumerFence: [pause],
      acceptDataLoss: false,
      ...args,
    },
    {
      donor: "zk-old2",
      donorIs: "leader",
      donorLeads: true,
      compactOn: "zk-new1",
      reachableFrom: namesIn(source),
      reachableTo: namesIn(target),
      ...facts,
    },
  );
}

const back = () =>
  plan(
    { route: { ...FORWARD, to: "source" }, from: target, to: source },
    {
      donor: "zk-new1",
      donorIs: "last zxid 0x200000007",
      donorLeads: false,
      compactOn: "zk-new1",
      reachableFrom: ["zk-new1"],
      reachableTo: namesIn(source),
    },
  );

const lines = (steps: readonly string[]) => steps.map((line) => line.replace(/ {2,}/g, "  "));

test("forward: stage while it serves, fence, followers before the leader, copy, fold, seed all, start, prove", () => {
  expect(lines(describeSteps(plan()))).toMatchSnapshot();
});

test("live: the target runs and follows before the fence, closed to clients, and only the last transactions are left for the pause", () => {
  expect(
    lines(describeSteps(plan({ route: { ...FORWARD, strategy: "live" }, consumersAt: ["10.0.0.9"] }))),
  ).toMatchSnapshot();
});

test("back: the same with the sides changed; hosts that are gone are tried only after the pause", () => {
  expect(lines(describeSteps(back()))).toMatchSnapshot();
});

test.each([
  ["3.4.5", source.servers, ["zk.awaitQuorum", "zk.sessionIds", "zk.verifyTree"]],
  ["3.4.5", source.servers.slice(0, 1), ["zk.awaitQuorum", "zk.verifyTree"]],
  ["3.4.6", source.servers, ["zk.awaitQuorum", "zk.verifyTree"]],
])("back to %s: session ids are checked only where they can be the same (%#)", (version, servers, kinds) => {
  const { stages } = plan(
    { route: { ...FORWARD, to: "source" }, from: target, to: source.with({ version }) },
    { donor: "zk-new1", reachableFrom: namesIn(target), reachableTo: namesIn({ servers }) },
  );
  const afterStart = stages.filter(({ phase }) => phase === "start").slice(1);
  expect(afterStart.flatMap(({ steps }) => steps.map(({ kind }) => kind))).toEqual(kinds);
});

test.each([
  ["forward", plan()],
  ["back", back()],
])(
  "%s: nothing of the origin is stopped before it is staged, nothing started before all is distributed",
  (_, one) => {
    const ids = one.stages.flatMap(({ steps, quorum }) =>
      quorum?.needs === 0 ? [] : steps.map(({ id }) => id),
    );
    const origin = new Set(
      one.operation.kind === "move" && one.operation.to === "target" ? source.servers : target.servers,
    );
    const stops = [...origin].map(({ name }) => ids.indexOf(`stop ${name}`)).filter((at) => at >= 0);
    const starts = ids.flatMap((id, at) => (id.startsWith("start ") ? [at] : []));
    expect(Math.min(...stops)).toBeGreaterThan(ids.indexOf("stage"));
    expect(Math.min(...stops)).toBeGreaterThan(ids.indexOf("pause"));
    expect(Math.max(...stops)).toBeLessThan(ids.indexOf("tail"));
    expect(Math.min(...starts)).toBeGreaterThan(ids.indexOf("distribute"));
    expect(new Set(ids).size).toBe(ids.length);
  },
);

test("what is fenced must last, and is undone by starting it; what is set aside is put back", () => {
  const steps = plan().stages.flatMap((stage) => stage.steps);
  for (const { name } of source.servers) {
    expect(steps.find(({ id }) => id === `stop ${name}`)).toMatchObject({ undo: "start", lasting: true });
  }
  expect(steps.filter(({ id }) => id.startsWith("back up")).map(({ undo }) => undo)).toEqual(
    Array(3).fill("restore version-2"),
  );
  expect(steps.some((one) => one.pointOfNoReturn)).toBe(false);
});

test("the server that was chosen for its lead is looked at until it is stopped, right before any is; others need not lead", () => {
  const stages = (one: ReturnType<typeof plan>) => one.stages.map(({ steps }) => steps.map(({ id }) => id));
  const forward = stages(plan());
  const at = forward.findIndex((ids) => ids.includes("zk-old2 still leads"));
  expect(forward.slice(at, at + 3)).toEqual([
    ["zk-old2 still leads", "data guard"],
    ["stop zk-old1", "stop zk-old3"],
    ["stop zk-old2"],
  ]);
  const step = plan().stages[at]!.steps[0]!;
  expect(step).toMatchObject({ host: "zk-old2", kind: "zk.checkLeader", holdsUntil: "stop zk-old2" });
  expect(step.params["servers"]).toHaveLength(3);
  for (const other of [back(), plan({ route: { ...FORWARD, fromKeepsServing: true } })]) {
    expect(
      stages(other)
        .flat()
        .filter((id) => id.endsWith("leads")),
    ).toEqual([]);
  }
});

test("the tail knows how far the fenced servers had come; without stopping them, when they stand still", () => {
  const find = (one: ReturnType<typeof plan>, id: string) =>
    one.stages.flatMap((stage) => stage.steps).find((each) => each.id === id)!;
  expect(find(plan(), "tail").params["fencedBy"]).toEqual(["stop zk-old1", "stop zk-old2", "stop zk-old3"]);
  const quiet = plan({ route: { ...FORWARD, fromKeepsServing: true } });
  const waiting = quiet.stages
    .flatMap(({ steps }) => steps)
    .filter(({ kind }) => kind === "zk.awaitNoWrites");
  expect(waiting.map(({ host }) => host)).toEqual(["zk-old2"]);
  expect(find(quiet, "tail").params["fencedBy"]).toEqual([waiting[0]!.id]);
  expect(quiet.stages.flatMap(({ steps }) => steps).some(({ id }) => id === "stop zk-old1")).toBe(false);
});

test("folded with room for the largest znode of either side", () => {
  const huge = plan({ from: source.with({ juteMaxBuffer: 128 << 20 }) });
  const compact = huge.stages.flatMap(({ steps }) => steps).find(({ id }) => id === "compact");
  expect(compact?.params["juteMaxBuffer"]).toBe(128 << 20);
});

test("plans are plain JSON: they travel in the journal", () => {
  expect(JSON.parse(JSON.stringify(plan()))).toEqual(JSON.parse(JSON.stringify(plan())));
  const undefinedGone = JSON.parse(JSON.stringify(plan())) as unknown;
  expect(plan()).toEqual(undefinedGone);
});
