/** Tests what is recorded about a cluster before its metas stop, and the refusal to overwrite a meta's writes. */
import { getMigrationDirectory } from "../../../core/journal/state-directory";
import { Refusal } from "../../../core/engine/errors";
import type { JsonObject } from "../../../core/engine/step";
import { recordUnexpectedStart, settleUnexpectedStarts } from "../../../core/journal/unexpected-starts";
import { FakeRuntime } from "../runtime";
import { buildRecordedClusterOutput, readRecordedShellRun } from "./recorded";
import { fakeRunningMeta } from "./fake-meta";
import { handlers, LEASE, RECORD, createPegasusStepContext, type StepOptions } from "./step-context";
import { fakeNameResolution } from "../sockets";

const SOURCE = "10.0.0.1:2181";
const TARGET = "10.0.1.1:2181";
const METAS = [{ name: "pg-meta1", port: 34601, names: ["pg-meta1:34601"] }];
const OVER = { metas: METAS, copiesOver: true };

/**
 * Returns a running cluster with the level `blind`, based on real recordings.
 * @param hostsList the list that the meta has loaded
 */
const fakeBlindCluster = (hostsList: string) => fakeClusterAtLevel("blind", hostsList);

/** Replays the recorded shell of a real cluster with the given effective level. The configured level is `steady`. */
function fakeShellAtLevel(level: string): (input: string) => string {
  const cluster = buildRecordedClusterOutput(
    "shell_cluster_info_blind.txt",
    "shell_nodes_d_blind.txt",
    "shell_ls_a.txt",
  );
  return (input) => {
    if (input.includes("cluster_info")) return cluster.replace(": blind", `: ${level}`);
    if (input.includes("get_meta_level")) return readRecordedShellRun("shell_get_meta_level.txt").stdout;
    return "";
  };
}

function fakeClusterAtLevel(level: string, hostsList = SOURCE): FakeRuntime {
  const runtime = new FakeRuntime(["pg-meta1"]);
  fakeRunningMeta(runtime.host("pg-meta1"), hostsList, fakeShellAtLevel(level));
  return runtime;
}

function applyRecordStep(runtime: FakeRuntime, more: JsonObject = {}, { args }: StepOptions = {}) {
  const params = { ...OVER, mustBeHealthy: false, assumedLease: LEASE, ...more };
  return handlers["pg.record"]!.apply(
    createPegasusStepContext(runtime, "pg.record", { params, args, source: SOURCE, target: TARGET }),
  );
}

test("a run that starts over records the level that it first found, not the level that it set itself", async () => {
  const runtime = fakeBlindCluster(SOURCE);
  const kept = `${getMigrationDirectory(runtime.migration)}/pegasus-record.json`;
  expect(await applyRecordStep(runtime)).toMatchObject({ level: "blind", apps: [{}, {}, {}] });

  const earlier = JSON.parse(runtime.host("pg-meta1").files.get(kept)!.toString());
  runtime.host("pg-meta1").files.set(kept, Buffer.from(JSON.stringify({ ...earlier, level: "steady" })));
  const again = await applyRecordStep(runtime);
  expect(again).toMatchObject({ level: "steady", apps: [{}, {}, {}] });
  expect(again).not.toHaveProperty("run");

  // A record written by a different run must be ignored.
  const other = { ...earlier, level: "steady", run: "run-0" };
  runtime.host("pg-meta1").files.set(kept, Buffer.from(JSON.stringify(other)));
  expect(await applyRecordStep(runtime)).toMatchObject({ level: "blind" });
});

test("records the configured level rather than freezed if too few replica servers are ALIVE", async () => {
  expect(await applyRecordStep(fakeClusterAtLevel("freezed"))).toMatchObject({
    level: "steady",
    freezed: true,
  });
  expect(await applyRecordStep(fakeClusterAtLevel("steady"))).toMatchObject({
    level: "steady",
    freezed: false,
  });
});

test("before a recovery, waits for a previously ALIVE replica server that has not reported yet", async () => {
  const runtime = fakeBlindCluster(SOURCE);
  let queries = 0;
  fakeRunningMeta(runtime.host("pg-meta1"), SOURCE, (input) => {
    const output = fakeShellAtLevel("blind")(input);
    if (!input.includes("nodes -d") || ++queries > 1) return output;
    return output
      .replace(/(pg-rep2:34802 +)ALIVE  /, "$1UNALIVE")
      .replace("alive_node_count    : 3", "alive_node_count    : 2");
  });
  const nodes = [{ address: "pg-rep2:34802", alive: true }];
  const earlier = { ...RECORD, nodes };
  const record = await applyRecordStep(runtime, { recordInPlan: earlier }, { args: { method: "recover" } });
  expect(record).toMatchObject({ nodes: [{}, { address: "pg-rep2:34802", alive: true }, {}] });
  expect(queries).toBe(2);
});

test("after an interrupted repointing, keeps the earlier recorded level instead of the start-up level", async () => {
  const earlier = { ...RECORD, level: "lively" };
  expect(
    await applyRecordStep(fakeBlindCluster(SOURCE), { recordInPlan: earlier, since: "move-1" }),
  ).toMatchObject({
    level: "lively",
  });
  expect(await applyRecordStep(fakeBlindCluster(SOURCE), { recordInPlan: earlier })).toMatchObject({
    level: "blind",
  });
});

test("refuses to overwrite the writes of a meta that ran on the destination until they are copied", async () => {
  const runtime = fakeBlindCluster(SOURCE);
  const meta = { host: "pg-meta1", consumer: "pegasus", stoppedByMove: "move-1" };
  await recordUnexpectedStart(runtime, meta, `${TARGET}/chroot`);
  const fenced = { since: meta.stoppedByMove };
  await expect(applyRecordStep(runtime, fenced)).rejects.toThrow(Refusal);
  // The unexpected start is irrelevant once the cluster is no longer fenced.
  expect(await applyRecordStep(runtime)).toMatchObject({ primary: "pg-meta1" });
  await settleUnexpectedStarts(runtime, meta, () => true);
  expect(await applyRecordStep(runtime, fenced)).toMatchObject({ primary: "pg-meta1" });
});

test("refuses if a meta runs on the destination, and explains how to keep its writes", async () => {
  const refused = applyRecordStep(fakeBlindCluster(`${TARGET}/chroot`));
  await expect(refused).rejects.toThrow(Refusal);
  await expect(refused).rejects.toThrow(/pg-meta1.*active as it was before/s);
});

test.each(["pg.stop", "pg.setBlind"])(
  "%s refuses if a meta was started on the destination after the cluster was recorded",
  async (kind) => {
    const runtime = fakeBlindCluster(TARGET);
    const params = kind === "pg.stop" ? { ...OVER, which: "primary" } : OVER;
    const applied = handlers[kind]!.apply(
      createPegasusStepContext(runtime, kind, { params, target: TARGET }),
    );
    await expect(applied).rejects.toThrow(Refusal);
    const { calls, userCommands } = runtime.host("pg-meta1");
    expect(JSON.stringify([calls, userCommands])).not.toMatch(/stop-meta|set_meta_level/);
  },
);

test("refuses if an unedited meta runs on the destination and names it by host names", async () => {
  const names = "zk-old1:2181,zk-old2:2181";
  const runtime = fakeBlindCluster(names);
  fakeNameResolution(runtime.host("pg-meta1"), { "zk-old1": "10.0.0.1" });
  await expect(applyRecordStep(runtime, { to: "source" })).rejects.toThrow(Refusal);
});
