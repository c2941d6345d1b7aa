/** Tests the wait until the replica servers have learned of a rename, before the meta servers stop for a recovery. */
import type { JsonObject } from "../../../core/engine/step";
import { createFixedHttpStream } from "../clickhouse/fake-server";
import { FakeRuntime } from "../runtime";
import { fakeRunningMeta } from "./fake-meta";
import { buildRecordedClusterOutput } from "./recorded";
import { createPegasusStepContext, handlers, LEASE } from "./step-context";

const METAS = [{ name: "pg-meta1", port: 34601, names: ["pg-meta1:34601"] }];
const CLUSTER = buildRecordedClusterOutput("shell_cluster_info.txt", "shell_nodes_d.txt");

/** @param names the name of the table t1 in each answer. The last name stays */
function fakeCluster(...names: string[]) {
  const runtime = new FakeRuntime(["pg-meta1"]);
  const host = runtime.host("pg-meta1");
  fakeRunningMeta(host, "10.0.0.1:2181", () =>
    CLUSTER.replaceAll(" t1 ", ` ${names.length > 1 ? names.shift() : names[0]} `),
  );
  // The servers' own interval counts, not the hour in the step's params.
  host.dial = async () => createFixedHttpStream('{"value":"1"}');
  return runtime;
}

function recordAfterWait(runtime: FakeRuntime, waited: JsonObject) {
  const params = { metas: METAS, copiesOver: false, mustBeHealthy: false, assumedLease: LEASE };
  return handlers["pg.record"]!.apply({
    ...createPegasusStepContext(runtime, "pg.record", { params }),
    has: (id) => id === "table sync of pegasus",
    result: () => waited,
  });
}

test("a rename prolongs the wait, and one after the wait stops the move before any meta server stops", async () => {
  const params = { metas: METAS, intervalMs: 3_600_000 };
  const context = createPegasusStepContext(fakeCluster("t1", "t2"), "pg.awaitTableSync", { params });
  const waited = (await handlers["pg.awaitTableSync"]!.apply(context)) ?? {};

  expect(await recordAfterWait(fakeCluster("t2"), waited)).toMatchObject({ primary: "pg-meta1" });
  await expect(recordAfterWait(fakeCluster("t1"), waited)).rejects.toMatchObject({
    code: "pegasus-tables-changing",
  });
}, 20_000);
