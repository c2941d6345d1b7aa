/**
 * Tests the verification after a repointing. A cluster's level is `freezed` while too few replica servers are ALIVE.
 */
import { readApps } from "../../../core/consumers/pegasus/read/apps";
import { saveSettings } from "../../../core/consumers/pegasus/table-settings";
import type { JsonObject } from "../../../core/engine/step";
import { FakeRuntime } from "../runtime";
import { buildRecordedClusterOutput, readRecordedShellRun } from "./recorded";
import { fakeRunningMeta } from "./fake-meta";
import { handlers, RECORD, createPegasusStepContext } from "./step-context";

const SERVERS = "127.0.7.100:22181";

/** A healthy cluster, recorded from a real one, that reports this level. */
function fakeClusterAtLevel(level: string): FakeRuntime {
  const runtime = new FakeRuntime(["pg-meta1"]);
  const host = runtime.host("pg-meta1");
  const cluster = buildRecordedClusterOutput("shell_cluster_info.txt", "shell_nodes_d.txt").replace(
    ": steady",
    `: ${level}`,
  );
  fakeRunningMeta(host, SERVERS, (input) => (input.includes("cluster_info") ? cluster : ""));
  return runtime;
}

function createVerifyStepContext(
  level: string,
  freezed: boolean,
  { nodes = [] as JsonObject[], args = {} } = {},
) {
  const metas = [{ name: "pg-meta1", port: 34601, names: ["pg-meta1:34601"] }];
  const record = {
    primary: "pg-meta1",
    level: "steady",
    freezed,
    root: "/pegasus/onebox",
    nodes,
    apps: [],
  };
  const stepping = { params: { metas, record }, args: { acceptLost: true, ...args }, target: SERVERS };
  return {
    ...createPegasusStepContext(fakeClusterAtLevel(level), "pg.verifyHealthy", stepping),
    applied: true,
    result: (): JsonObject => ({}),
  };
}

test.each([
  ["steady", false, true],
  ["freezed", false, false],
  // A cluster that was freezed before the move passes, whether or not it has recovered since.
  ["steady", true, true],
  ["freezed", true, true],
])(
  "with the level %s and freezed recorded as %s, the verification passes: %s",
  async (level, freezed, done) => {
    const observation = await handlers["pg.verifyHealthy"]!.observe(createVerifyStepContext(level, freezed));
    expect(observation.done).toBe(done);
    if (!done) expect(observation.found).toBe("meta_function_level is freezed, expected steady");
  },
);

test("after a recovery, reports the wait for the leases separately from the takeover", async () => {
  const waited = { seconds: 23, endedAt: new Date(Date.now() - 60_000).toISOString() };
  const logged: string[] = [];
  const result = await handlers["pg.verifyHealthy"]!.apply({
    ...createVerifyStepContext("steady", false),
    has: (id) => id === "leases of pegasus",
    result: (id): JsonObject => (id === "leases of pegasus" ? waited : {}),
    log: (line) => logged.push(line),
  });
  expect(logged.join("\n")).toMatch(
    /stopped for 23 s at most, until the leases .*, then for 6\d\.\d s, until the replica/,
  );
  expect(result).toMatchObject({ leases: expect.any(String), takingOver: expect.any(String) });
});

test.each([
  [false, "replica server pg-rep4:34804 is not listed"],
  [true, "3 nodes ALIVE"],
])(
  "a replica server is gone for good, and the others hold every replica: skipBadNodes %s",
  async (skipBadNodes, found) => {
    const nodes = [{ address: "pg-rep4:34804", alive: true }];
    const context = createVerifyStepContext("steady", false, {
      nodes,
      args: { method: "recover", skipBadNodes },
    });
    const observation = await handlers["pg.verifyHealthy"]!.observe({
      ...context,
      result: () => ({ ranOn: [] }),
    });
    expect(observation).toMatchObject({ done: skipBadNodes, found: expect.stringContaining(found) });
  },
);

describe("tables that differ from the record", () => {
  const CLUSTER = buildRecordedClusterOutput("shell_cluster_info.txt", "shell_nodes_d.txt");
  const TABLES = readApps(readRecordedShellRun("shell_ls_d_o.txt").written).map(
    ({ id, name, status, partitions, replicas }) => ({ id, name, status, partitions, replicas }),
  );
  const GONE = { id: 9, name: "orders", status: "AVAILABLE", partitions: 4, replicas: 3 };

  interface Situation {
    /** The tables that were recorded before the fence. */
    readonly apps?: JsonObject[];
    /** The tables that were recorded again later, which happens if a meta server has run since the fence. */
    readonly recordedAgain?: JsonObject[];
    /** What the shell prints the first time. After that, it prints the healthy cluster. */
    readonly firstAnswer?: string;
    readonly hostsList?: string;
  }

  /**
   * The verification has its default timeout of 300 s, so a test times out unless the expected failure is immediate.
   */
  function prepareVerification({
    apps = TABLES,
    recordedAgain,
    firstAnswer = CLUSTER,
    hostsList = SERVERS,
  }: Situation) {
    const runtime = new FakeRuntime(["pg-meta1"]);
    const answers = [firstAnswer];
    fakeRunningMeta(runtime.host("pg-meta1"), hostsList, (input) =>
      input.includes("cluster_info") ? (answers.pop() ?? CLUSTER) : "",
    );
    const metas = [{ name: "pg-meta1", port: 34601, names: ["pg-meta1:34601"] }];
    const record = { ...RECORD, root: "/pegasus/onebox", apps };
    const results = new Map<string, JsonObject>(
      recordedAgain && [
        ["meta pg-meta1 is down", { ranOn: [SERVERS] }],
        ["record tables of pegasus again", { tables: recordedAgain }],
      ],
    );
    const context = {
      ...createPegasusStepContext(runtime, "pg.verifyHealthy", {
        params: { metas, record },
        target: SERVERS,
      }),
      has: (id: string) => results.has(id),
      result: (id: string) => results.get(id) ?? {},
    };
    return { runtime, metas, verify: () => handlers["pg.verifyHealthy"]!.apply(context) };
  }

  test.each<[string, Situation]>([
    ["table orders (9) is gone", { apps: [...TABLES, GONE] }],
    ["table t1 (3) is new", { apps: TABLES.slice(0, 2) }],
    ["replica count was 5, is 3", { apps: TABLES.map((table) => ({ ...table, replicas: 5 })) }],
    ["runs with hosts_list 192.0.2.9:2181", { hostsList: "192.0.2.9:2181" }],
    ["zookeeper_root is /other", { firstAnswer: CLUSTER.replace(": /pegasus/onebox", ": /other") }],
  ])("reported at once: %s", async (difference, situation) => {
    await expect(prepareVerification(situation).verify()).rejects.toThrow(difference);
  });

  test("a changed env is reported at once", async () => {
    const { runtime, metas, verify } = prepareVerification({});
    const tables = [{ id: 3, isDropped: false, envs: { default_ttl: "60" } }];
    await saveSettings(runtime, { consumer: "pegasus", metas }, { isCurrent: true, tables });
    await expect(verify()).rejects.toThrow(/waiting would not change that: .*the env default_ttl is gone/);
  });

  test("a table that the meta is still loading is waited for", async () => {
    const firstAnswer = CLUSTER.replace(/^(3 +)AVAILABLE/m, "$1CREATING ");
    expect(firstAnswer).not.toBe(CLUSTER);
    expect(await prepareVerification({ firstAnswer }).verify()).toMatchObject({ tables: 3 });
  });

  test("accepts the changes that a meta made before it was stopped again", async () => {
    const apps = [...TABLES.map((table) => ({ ...table, replicas: 5 })), GONE];
    const recordedAgain = [...TABLES, { ...GONE, status: "DROPPED" }];
    expect(await prepareVerification({ apps, recordedAgain }).verify()).toMatchObject({ tables: 3 });
  });

  test("a table that has vanished from the metadata is not excused by the second record", async () => {
    const { verify } = prepareVerification({ apps: [...TABLES, GONE], recordedAgain: TABLES });
    await expect(verify()).rejects.toThrow("table orders (9) is gone");
  });
});
