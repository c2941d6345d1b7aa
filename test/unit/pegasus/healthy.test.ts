/** The health check of a freezed cluster. A cluster is freezed while too few replica servers are ALIVE. */
import type { JsonObject } from "../../../core/engine/step";
import { FakeRuntime } from "../runtime";
import { recordedCluster } from "./recorded";
import { runMeta } from "./running-meta";
import { handlers, stepIn } from "./scene";

const SERVERS = "127.0.7.100:22181";

/** A healthy cluster, recorded from a real one, that reports this level. */
function clusterAt(level: string): FakeRuntime {
  const runtime = new FakeRuntime(["pg-meta1"]);
  const host = runtime.host("pg-meta1");
  const cluster = recordedCluster("shell_cluster_info.txt", "shell_nodes_d.txt").replace(
    ": steady",
    `: ${level}`,
  );
  host.answer = (text) => (text.includes("cluster_info") ? cluster : "");
  runMeta(host, SERVERS);
  return runtime;
}

function contextAt(level: string, freezed: boolean, { nodes = [] as JsonObject[], args = {} } = {}) {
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
    ...stepIn(clusterAt(level), "pg.healthy", stepping),
    applied: true,
    result: (): JsonObject => ({}),
  };
}

test.each([
  ["steady", false, true],
  ["freezed", false, false],
  // It was freezed before. Whether that was fixed since or not, the cluster is as healthy as it was.
  ["steady", true, true],
  ["freezed", true, true],
])("reads as %s, recorded as freezed: %s, so its level is as before: %s", async (level, freezed, done) => {
  const observation = await handlers["pg.healthy"]!.observe(contextAt(level, freezed));
  expect(observation.done).toBe(done);
  if (!done) expect(observation.found).toBe("meta_function_level is freezed, expected steady");
});

test("after a recovery: the wait for the leases is told apart from what came after it", async () => {
  const waited = { seconds: 23, endedAt: new Date(Date.now() - 60_000).toISOString() };
  const said: string[] = [];
  const felt = await handlers["pg.healthy"]!.apply({
    ...contextAt("steady", false),
    has: (id) => id === "leases of pegasus",
    result: (id): JsonObject => (id === "leases of pegasus" ? waited : {}),
    say: (line) => said.push(line),
  });
  expect(said.join("\n")).toMatch(
    /stopped for 23 s at most, until the leases .*, then for 6\d\.\d s, until the replica/,
  );
  expect(felt).toMatchObject({ leases: expect.any(String), takingOver: expect.any(String) });
});

test.each([
  [false, "replica server pg-rep4:34804 is not listed"],
  [true, "3 nodes ALIVE"],
])(
  "a replica server is gone for good, and the others hold every replica: skipBadNodes %s",
  async (skipBadNodes, found) => {
    const nodes = [{ address: "pg-rep4:34804", alive: true }];
    const context = contextAt("steady", false, { nodes, args: { method: "recover", skipBadNodes } });
    const observation = await handlers["pg.healthy"]!.observe({ ...context, result: () => ({ ranOn: [] }) });
    expect(observation).toMatchObject({ done: skipBadNodes, found: expect.stringContaining(found) });
  },
);
