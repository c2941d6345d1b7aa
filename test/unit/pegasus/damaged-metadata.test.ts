/** Tests a recovery that begins while no meta server runs, and the checks that refuse a recovery that cannot finish. */
import { pegasus } from "../../../core/consumers/pegasus/driver";
import { observeMetadata, observeOtherMetas } from "../../../core/consumers/pegasus/metadata";
import type { ConsumerHistory } from "../../../core/consumers/driver";
import { listSteps, type JsonObject } from "../../../core/engine/step";
import { DialFailed } from "../../../core/host/contract";
import { createFixedHttpStream } from "../clickhouse/fake-server";
import { fakeConsumerMove, NEVER_MOVED } from "../consumers/fake-move";
import { FakeRuntime } from "../runtime";
import { CONFIG_PATH, fakeMeta, type FakeShell } from "./fake-meta";
import { buildRecordedClusterOutput } from "./recorded";
import { buildPegasusArgs, createPegasusStepContext, handlers, RECORD } from "./step-context";

// The fake ensembles have no tree.
jest.mock("../../../core/consumers/pegasus/metadata", () => ({
  ...jest.requireActual<object>("../../../core/consumers/pegasus/metadata"),
  observeMetadata: jest.fn(),
  observeOtherMetas: jest.fn(),
}));

const METAS = ["pg-meta1", "pg-meta2"];
const CONFIG = "[meta_server]\ncluster_root = /pegasus/onebox\n[zookeeper]\nhosts_list = 10.0.0.1:2181\n";
const DECLARED = { replicaServers: ["r1:34801", "r2:34801", "r3:34801"], acceptLost: true };

interface Situation {
  /** The shell of running meta servers. @default none runs */
  readonly shell?: FakeShell;
  readonly config?: string;
  readonly silentServer?: string;
  readonly otherMetas?: string[];
  readonly holdsTables?: boolean;
  readonly to?: "source" | "target";
  readonly past?: Partial<ConsumerHistory>;
}

async function observeMove(
  args: object,
  {
    shell,
    config = CONFIG,
    silentServer,
    otherMetas = [],
    holdsTables = false,
    to = "target",
    ...more
  }: Situation = {},
) {
  jest.mocked(observeMetadata).mockResolvedValue({ holdsTables, isRecovering: false, tables: [], lost: [] });
  jest.mocked(observeOtherMetas).mockResolvedValue(otherMetas);
  const runtime = new FakeRuntime(METAS);
  for (const host of runtime.hosts.values()) {
    host.files.set(CONFIG_PATH, Buffer.from(config));
    fakeMeta(host, { isRunning: shell !== undefined, shell });
    host.dial = async (_port, address) => {
      if (address === silentServer)
        throw new DialFailed(host.name, "unanswered", { reason: "no answer", fix: "" });
      return createFixedHttpStream("ERR_OBJECT_NOT_FOUND");
    };
  }
  const move = fakeConsumerMove(buildPegasusArgs(METAS, { method: "recover", ...args }), {
    strategy: "none",
    to,
  });
  const past = { ...NEVER_MOVED, ...more.past };
  return { ...move, past, facts: await pegasus.observe({ ...move, runtime, past, operation: "move" }) };
}

const withServerList = (list: string) => CONFIG.replace("[zoo", `server_list = ${list}\n[zoo`);

const findRecord = (record: object | undefined) => (step: string) =>
  step === "record pegasus" ? { result: record as JsonObject, stands: true } : undefined;

const fakeShellAtLevel = (level: string) => () =>
  buildRecordedClusterOutput("shell_cluster_info.txt", "shell_nodes_d.txt").replace(": steady", `: ${level}`);

test.each<[string, object, Situation, string[]]>([
  ["with replicaServers", DECLARED, {}, []],
  ["without replicaServers", { acceptLost: true }, {}, ["pegasus-not-answering"]],
  ["without acceptLost", { ...DECLARED, acceptLost: false }, {}, ["pegasus-recovery-would-lose"]],
  [
    "without acceptLost, if the root has tables",
    { ...DECLARED, acceptLost: false },
    { holdsTables: true },
    ["pegasus-recovery-would-lose"],
  ],
  [
    "while another meta server holds the lock",
    DECLARED,
    { otherMetas: ["m3:34601"] },
    ["pegasus-undeclared-meta-runs"],
  ],
  ["with every meta server of server_list", DECLARED, { config: withServerList("m1:1, m2:1") }, []],
  [
    "without a meta server of server_list",
    DECLARED,
    { config: withServerList("m1:1,m2:1,m3:1") },
    ["pegasus-meta-undeclared", "pegasus-meta-undeclared"],
  ],
  ["with running meta servers and a wrong shell", DECLARED, { shell: () => "" }, ["pegasus-not-answering"]],
  ["with a silent replica server", DECLARED, { silentServer: "r2" }, ["pegasus-replica-server-silent"]],
  ["with a skipped replica server", { ...DECLARED, skipBadNodes: true }, { silentServer: "r2" }, []],
  ["with another clusterRoot", { ...DECLARED, clusterRoot: "/pegasus" }, {}, ["pegasus-root-differs"]],
  [
    "without cluster_root",
    DECLARED,
    { config: CONFIG.replace(/cluster_root.*/, "") },
    ["pegasus-recovery-without-root"],
  ],
  ["of a healthy cluster", DECLARED, { shell: fakeShellAtLevel("steady") }, []],
  [
    "of a frozen cluster",
    DECLARED,
    { shell: fakeShellAtLevel("freezed") },
    ["pegasus-recovery-while-frozen"],
  ],
  [
    "with the recovery flag in a running meta server's file",
    DECLARED,
    {
      shell: fakeShellAtLevel("steady"),
      config: CONFIG.replace("[zoo", "recover_from_replica_server = true\n[zoo"),
    },
    ["pegasus-unsafe-to-restart", "pegasus-unsafe-to-restart"],
  ],
])("the checks of a recovery %s", async (_, args, situation, codes) => {
  expect(pegasus.check(await observeMove(args, situation), true).map(({ code }) => code)).toEqual(codes);
});

test("the preview says what cannot be checked", async () => {
  expect(pegasus.describe(await observeMove(DECLARED)).impact).toContainEqual(
    expect.stringContaining("NOT CHECKED"),
  );
});

test("no meta server is started on the damaged metadata, by an undo or by a rollback", async () => {
  const move = await observeMove(DECLARED);
  const stops = listSteps({ stages: pegasus.planFence(move) }).filter(({ kind }) => kind === "pg.stop");
  expect(stops.map(({ undo }) => undo)).toEqual([undefined, undefined]);

  const listRollbackKinds = async (record: object) => {
    const findLastResult = findRecord(record);
    const back = await observeMove(DECLARED, { to: "source", past: { fencedBy: "move-2", findLastResult } });
    return listSteps({ stages: pegasus.planRepoint(back) }).map(({ kind }) => kind);
  };
  expect(await listRollbackKinds(move.facts.record!)).toContain("pg.recover");
  expect(await listRollbackKinds({ ...move.facts.record, isDamaged: undefined })).not.toContain("pg.recover");
});

test("after a finished recovery, the undo of a rollback restarts the meta servers", async () => {
  const findLastResult = findRecord((await observeMove(DECLARED)).facts.record);
  const past = { worked: { on: "target" }, findLastResult } as const;
  const back = await observeMove(DECLARED, { to: "source", shell: () => "", past });
  const stops = listSteps({ stages: pegasus.planFence(back) }).filter(({ kind }) => kind === "pg.stop");
  expect(stops.map(({ undo }) => undo)).toEqual(["start: start-meta", "start: start-meta"]);
});

test("the live tables of an earlier record stay known, also through a second attempt", async () => {
  const apps = [
    { id: 1, name: "orders", status: "AVAILABLE" },
    { id: 2, name: "old", status: "DROPPED" },
  ];
  const declareAfter = async (record?: object) =>
    (await observeMove(DECLARED, { past: { findLastResult: findRecord(record) } })).facts.record;
  const record = await declareAfter(await declareAfter({ ...RECORD, apps }));
  expect(record?.knownTables).toEqual([{ id: 1, name: "orders" }]);
});

test.each([
  ["begins", [["m3:34601"], []]],
  ["ends", [[], ["m3:34601"]]],
])("the wait for the leases fails if another meta server holds the lock when it %s", async (_, answers) => {
  const steps = listSteps({ stages: pegasus.planRepoint(await observeMove(DECLARED)) });
  const { kind, params } = steps.find((step) => step.kind === "pg.awaitLeases")!;
  jest.mocked(observeOtherMetas).mockImplementation(async () => answers.shift());
  const context = createPegasusStepContext(new FakeRuntime(METAS), kind, {
    params: { ...params, seconds: 0 },
  });
  await expect(handlers[kind]!.apply(context)).rejects.toMatchObject({
    code: "pegasus-undeclared-meta-runs",
  });
});
