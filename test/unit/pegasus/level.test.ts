/** Tests how a cluster's meta level is restored once a meta leads again. */
import { httpSaying } from "../clickhouse/scene";
import { FakeRuntime } from "../runtime";
import { PREAMBLE } from "./recorded";
import { fakeMeta } from "./running-meta";
import { handlers, RECORD, stepIn } from "./scene";

const METAS = ["pg-meta1", "pg-meta2"].map((name) => ({ name, port: 34601, names: [`${name}:34601`] }));
const levelIn = (runtime: FakeRuntime) =>
  stepIn(runtime, "pg.restoreLevel", { params: { metas: METAS, record: RECORD } });

/**
 * Runs the step against a cluster that reports these levels in order, repeating the last.
 * @returns the levels that the step set
 */
async function bringOn(levels: string[]): Promise<string[]> {
  const runtime = new FakeRuntime(["pg-meta1", "pg-meta2"]);
  const told: string[] = [];
  const shell = (input: string) => {
    const set = /set_meta_level (\w+)/.exec(input)?.[1];
    if (set !== undefined) told.push(set);
    const level = levels.length > 1 ? levels.shift() : levels[0];
    const says = set ? "control meta level ok, the old level" : "current meta level";
    return `${PREAMBLE}${says} is fl_${level}\ndsn exit with code 0\n`;
  };
  fakeMeta(runtime.host("pg-meta1"), { shell });
  fakeMeta(runtime.host("pg-meta2"), { isRunning: false });
  await handlers["pg.restoreLevel"]?.apply(levelIn(runtime));
  expect(await handlers["pg.restoreLevel"]?.observe(levelIn(runtime))).toMatchObject({ done: true });
  return told;
}

test("sets the level only if the metas started with a different level", async () => {
  expect(await bringOn(["lively", "lively", "steady"])).toEqual(["steady"]);
  expect(await bringOn(["steady"])).toEqual([]);
});

function blindIn(runtime: FakeRuntime) {
  const params = { metas: METAS, shellOn: "pg-meta1", copiesOver: false };
  return { ...stepIn(runtime, "pg.setBlind", { host: "pg-meta1", params }), result: () => RECORD };
}

/** Two hosts whose meta servers do not run. Any use of a shell fails the test. */
function downEverywhere() {
  const runtime = new FakeRuntime(["pg-meta1", "pg-meta2"]);
  for (const host of runtime.hosts.values()) fakeMeta(host, { isRunning: false });
  return { runtime, context: blindIn(runtime) };
}

test("setting the level to blind does nothing if no meta runs, even without observing first", async () => {
  const { context } = downEverywhere();
  await expect(handlers["pg.setBlind"]!.apply(context)).resolves.toBeUndefined();
});

test("the undo does nothing if no meta runs, but queries a meta on an unreachable host", async () => {
  const { runtime, context } = downEverywhere();
  await expect(handlers["pg.setBlind"]!.undo!(context)).resolves.toBeUndefined();
  runtime.host("pg-meta2").down = "no answer";
  const hostsList = { name: "hosts_list", section: "zookeeper", type: "FV_STRING", value: "zk1:2181" };
  runtime.host("pg-meta2").dial = async () => httpSaying(JSON.stringify(hostsList));
  await expect(handlers["pg.setBlind"]!.undo!(context)).rejects.toThrow("asked: get_meta_level");
});

describe("when the shell's planned host is lost", () => {
  /** The shell is planned on pg-meta1, while pg-meta2 leads with the level `blind`. */
  function ledBy2(names: string[]) {
    const runtime = new FakeRuntime(names);
    const told: string[] = [];
    const shell = (input: string) => {
      const set = /set_meta_level (\w+)/.exec(input)?.[1];
      if (set !== undefined) told.push(set);
      const says = set ? "control meta level ok, the old level" : "current meta level";
      return `${PREAMBLE}${says} is fl_blind\ndsn exit with code 0\n`;
    };
    fakeMeta(runtime.host("pg-meta2"), { shell });
    const context = blindIn(runtime);
    return { runtime, told, undo: () => handlers["pg.setBlind"]!.undo!(context) };
  }

  test("restores the level through another meta's host if the planned host is unreachable", async () => {
    const { runtime, told, undo } = ledBy2(["pg-meta1", "pg-meta2"]);
    runtime.host("pg-meta1").down = "no route";
    await undo();
    expect(told).toEqual(["steady"]);
  });

  test("restores the level through another meta's host if the planned host was removed from the arguments", async () => {
    const { told, undo } = ledBy2(["pg-meta2"]);
    await undo();
    expect(told).toEqual(["steady"]);
  });

  test("treats a removed meta as down, and sends no query if no other meta runs", async () => {
    const { runtime, told, undo } = ledBy2(["pg-meta2"]);
    fakeMeta(runtime.host("pg-meta2"), { isRunning: false });
    await undo();
    expect(told).toEqual([]);
  });
});
