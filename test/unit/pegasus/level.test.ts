/** Tests how a cluster's meta level is restored once a meta leads again. */
import { createFixedHttpStream } from "../clickhouse/fake-server";
import { FakeRuntime } from "../runtime";
import { PREAMBLE } from "./recorded";
import { fakeMeta } from "./fake-meta";
import { handlers, RECORD, createPegasusStepContext } from "./step-context";

const METAS = ["pg-meta1", "pg-meta2"].map((name) => ({ name, port: 34601, names: [`${name}:34601`] }));
const createRestoreLevelContext = (runtime: FakeRuntime) =>
  createPegasusStepContext(runtime, "pg.restoreLevel", { params: { metas: METAS, record: RECORD } });

/**
 * Runs the step against a cluster that reports these levels in order, repeating the last.
 * @returns the levels that the step set
 */
async function collectLevelsSetByRestore(levels: string[]): Promise<string[]> {
  const runtime = new FakeRuntime(["pg-meta1", "pg-meta2"]);
  const told: string[] = [];
  const answerShellCommand = (input: string) => {
    const set = /set_meta_level (\w+)/.exec(input)?.[1];
    if (set !== undefined) told.push(set);
    const level = levels.length > 1 ? levels.shift() : levels[0];
    const prefix = set ? "control meta level ok, the old level" : "current meta level";
    return `${PREAMBLE}${prefix} is fl_${level}\ndsn exit with code 0\n`;
  };
  fakeMeta(runtime.host("pg-meta1"), { shell: answerShellCommand });
  fakeMeta(runtime.host("pg-meta2"), { isRunning: false });
  await handlers["pg.restoreLevel"]?.apply(createRestoreLevelContext(runtime));
  expect(await handlers["pg.restoreLevel"]?.observe(createRestoreLevelContext(runtime))).toMatchObject({
    done: true,
  });
  return told;
}

test("sets the level only if the metas started with a different level", async () => {
  expect(await collectLevelsSetByRestore(["lively", "lively", "steady"])).toEqual(["steady"]);
  expect(await collectLevelsSetByRestore(["steady"])).toEqual([]);
});

function createSetBlindContext(runtime: FakeRuntime) {
  const params = { metas: METAS, shellOn: "pg-meta1", copiesOver: false };
  return {
    ...createPegasusStepContext(runtime, "pg.setBlind", { host: "pg-meta1", params }),
    result: () => RECORD,
  };
}

/** Two hosts whose meta servers do not run. Any use of a shell fails the test. */
function fakeStoppedMetas() {
  const runtime = new FakeRuntime(["pg-meta1", "pg-meta2"]);
  for (const host of runtime.hosts.values()) fakeMeta(host, { isRunning: false });
  return { runtime, context: createSetBlindContext(runtime) };
}

test("setting the level to blind does nothing if no meta runs, even without observing first", async () => {
  const { context } = fakeStoppedMetas();
  await expect(handlers["pg.setBlind"]!.apply(context)).resolves.toBeUndefined();
});

test("the undo does nothing if no meta runs, but queries a meta on an unreachable host", async () => {
  const { runtime, context } = fakeStoppedMetas();
  await expect(handlers["pg.setBlind"]!.undo!(context)).resolves.toBeUndefined();
  runtime.host("pg-meta2").down = "no answer";
  const hostsList = { name: "hosts_list", section: "zookeeper", type: "FV_STRING", value: "zk1:2181" };
  runtime.host("pg-meta2").dial = async () => createFixedHttpStream(JSON.stringify(hostsList));
  await expect(handlers["pg.setBlind"]!.undo!(context)).rejects.toThrow("asked: get_meta_level");
});

describe("when the shell's planned host is lost", () => {
  /** Fakes a cluster at level `blind` that is led by pg-meta2, although the plan runs the shell on pg-meta1. */
  function fakeClusterLedBySecondMeta(names: string[]) {
    const runtime = new FakeRuntime(names);
    const told: string[] = [];
    const answerShellCommand = (input: string) => {
      const set = /set_meta_level (\w+)/.exec(input)?.[1];
      if (set !== undefined) told.push(set);
      const prefix = set ? "control meta level ok, the old level" : "current meta level";
      return `${PREAMBLE}${prefix} is fl_blind\ndsn exit with code 0\n`;
    };
    fakeMeta(runtime.host("pg-meta2"), { shell: answerShellCommand });
    const context = createSetBlindContext(runtime);
    return { runtime, told, undo: () => handlers["pg.setBlind"]!.undo!(context) };
  }

  test("restores the level through another meta's host if the planned host is unreachable", async () => {
    const { runtime, told, undo } = fakeClusterLedBySecondMeta(["pg-meta1", "pg-meta2"]);
    runtime.host("pg-meta1").down = "no route";
    await undo();
    expect(told).toEqual(["steady"]);
  });

  test("restores the level through another meta's host if the planned host was removed from the arguments", async () => {
    const { told, undo } = fakeClusterLedBySecondMeta(["pg-meta2"]);
    await undo();
    expect(told).toEqual(["steady"]);
  });

  test("treats a removed meta as down, and sends no query if no other meta runs", async () => {
    const { runtime, told, undo } = fakeClusterLedBySecondMeta(["pg-meta2"]);
    fakeMeta(runtime.host("pg-meta2"), { isRunning: false });
    await undo();
    expect(told).toEqual([]);
  });
});
