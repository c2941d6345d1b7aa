/** Tests when the checks of a migration run, and how often. The hosts are fakes. */
import { buildMigrationArgs, fake, NEW, runPreview } from "./fake-migration";
import { Readable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { listenOnPortsScript } from "../../../core/host/listen";
import { inspectMigration, prepareMigration } from "../../../core/migration/prepare/migration";
import { toStepArguments } from "../../../core/migration/state/args";
import { readHistory } from "../../../core/migration/state/history";
import { listStoredFilesScript } from "../../../core/zookeeper/observation/observe";
import { readRecordedFile } from "../zookeeper/protocol/recorded";
import { buildEnsembleInput } from "../zookeeper/samples";

function prepare(purpose: Parameters<typeof prepareMigration>[1], change: object = {}) {
  const args = buildMigrationArgs(change);
  const runtime = fake.runtime.withArguments(toStepArguments(args));
  return prepareMigration({ runtime, args, history: readHistory([]) }, purpose);
}

describe("a problem that only rules out a live move", () => {
  const target = { ...buildEnsembleInput(), zooCfg: { enforceQuota: "true" } };

  test("makes auto choose a snapshot", async () => {
    expect((await prepare("move")).plan?.route?.strategy).toBe("live");
    expect((await prepare("move", { target })).plan?.route?.strategy).toBe("snapshot");
  });

  test.each(["preview", "move", "standby"] as const)("leaves a live %s without a plan", async (purpose) => {
    const { plan, problems } = await prepare(purpose, { target, strategy: "live" });
    expect(problems.map(({ code }) => code)).toEqual(["live-quotas-differ"]);
    expect(plan).toBeUndefined();
  });
});

test("a preview listens once on the target's ports, and runs no script meanwhile", async () => {
  const listeners: string[] = [];
  const overlapping: string[] = [];
  let listening = 0;
  for (const host of fake.runtime.hosts.values()) {
    const [exec, spawn] = [host.exec.bind(host), host.spawn.bind(host)];
    host.exec = async (script, params, options) => {
      await nextTurn();
      if (listening > 0) overlapping.push(script.name);
      return exec(script, params, options);
    };
    host.spawn = async (script?: unknown) => {
      if (script !== listenOnPortsScript) return spawn();
      listeners.push(host.name);
      listening++;
      await nextTurn();
      return { ...(await spawn()), release: async () => void listening-- };
    };
  }
  const prepared = await prepare("preview");
  await inspectMigration({ ...prepared, plan: prepared.plan! });
  expect(listeners).toEqual(NEW);
  expect(overlapping).toEqual([]);
});

describe("the leader's snapshot", () => {
  let scans: number;

  beforeEach(() => {
    scans = 0;
    const name = "snapshot.0";
    const content = readRecordedFile("3.7.1", name);
    const leader = fake.runtime
      .host("zk-old1")
      .on(listStoredFilesScript, () => ({ snapshots: [{ name, bytes: content.length }], logs: [] }));
    Object.assign(leader, {
      async readStream() {
        scans++;
        return Readable.from([content]);
      },
    });
  });

  test.each(["auto", "live", "snapshot"])(
    "is scanned once by a preview with strategy %s",
    async (strategy) => {
      expect(await runPreview(buildMigrationArgs({ strategy }))).toBe("accepted");
      expect(scans).toBe(1);
    },
  );

  test.each([
    [1, { strategy: "auto" }],
    [0, { strategy: "live", forwardClientPort: false }],
    [0, { strategy: "snapshot" }],
  ])("is scanned %d times before a move with %j", async (count, change) => {
    expect((await prepare("move", change)).problems).toEqual([]);
    expect(scans).toBe(count);
  });
});
