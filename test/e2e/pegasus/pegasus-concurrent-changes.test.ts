/**
 * Another person changes a Pegasus cluster during its move, by starting a stopped meta server, creating or dropping a
 * table, or writing to the abandoned ensemble. No such change may be lost. The same command must succeed, or say what
 * the operator has to decide.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import type { HostSpec } from "../../lab/layout";
import { PEGASUS_ROOT } from "../../lab/pegasus-hosts";
import { pollUntil } from "../../lab/wait";
import { createLabHostDialler } from "../direct/dial";
import {
  runWithFaultBetweenSteps,
  cutOffFromOperator,
  simulateCrashAtPoint,
  expectSuccessOrActionableError,
  reconnectToOperator,
  withCommandTimeout,
} from "../direct/faults";
import { afterStep, BACKUP_META_STOPPED, PRIMARY_META_STOPPED, type RunPoint } from "../direct/run-points";
import { PegasusScene, type PegasusClusterState, type PegasusMethod } from "../direct/pegasus";
import type { StepListener } from "../direct/scene";
import { createPegasusFaults, buildShortTimeoutArgs } from "../direct/pegasus-faults";

const FOREIGN_ZNODE = `${PEGASUS_ROOT}/somebody-elses`;

let pegasus: PegasusScene;
let before: PegasusClusterState;
let originals: string[];
beforeAll(async () => {
  pegasus = await PegasusScene.open("pegasus-single");
  before = await pegasus.readStateOnceHealthy();
  originals = await pegasus.hashMetaConfigs();
});
afterAll(() => pegasus?.close());

const faults = createPegasusFaults(() => pegasus);
const buildArgs = (method: PegasusMethod, active: ActiveSide) =>
  buildShortTimeoutArgs(pegasus, method, active);

test.each<[PegasusMethod, ActiveSide, RunPoint]>([
  ["copy", "target", afterStep("tree.verifyCopy")],
  ["copy", "source", afterStep("pg.ensureStopped")],
  ["recover", "target", PRIMARY_META_STOPPED],
  ["recover", "source", afterStep("pg.ensureStopped")],
])(
  "a table that is created on a meta which rebooted after the fence survives %s to the %s",
  async (method, active, point) => {
    const args = buildArgs(method, active);
    const table = `by_${method}_to_${active}`;
    const abandoned = active === "target" ? "old" : "new";

    const result = await runWithFaultBetweenSteps(
      (onStep) => pegasus.scene.up(args, onStep),
      point,
      () => faults["loses its power"].begin("pg-meta2"),
    );
    expectSuccessOrActionableError(result, "pg-meta2");
    await faults["loses its power"].end("pg-meta2");
    await pegasus.readStateOnceHealthy();
    expect(await pegasus.runPegasusShell("cluster_info")).toContain(pegasus.getConnectString(abandoned));
    await createTable(table);

    expect(await withCommandTimeout(pegasus.scene.up(args))).toMatchObject({ failed: "" });
    await pegasus.expectHealthyOnEnsemble(active === "target" ? "new" : "old", before);
  },
);

test("a run that starts over restores the original meta level, not the level that it set itself", async () => {
  expect(await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target")))).toMatchObject({
    failed: "",
  });
  const args = buildArgs("copy", "source");
  const { primary, backup } = await pegasus.findMetaRoles();

  const result = await runWithFaultBetweenSteps(
    (onStep) => pegasus.scene.up(args, onStep),
    afterStep("pg.setBlind"),
    () => cutOffFromOperator(pegasus.scene, primary),
  );
  expect(result.failed).toContain(primary);
  await reconnectToOperator(pegasus.scene, primary);
  await pegasus.startOrStopServer(backup, "start");

  const again = await withCommandTimeout(pegasus.scene.up(args));
  expect(again).toMatchObject({ failed: "", output: expect.stringContaining("starting over") });
  await pegasus.expectHealthyOnEnsemble("old", before);
});

test("if a meta is started after all were stopped, the run starts over and keeps its first backup", async () => {
  expect(await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target")))).toMatchObject({
    failed: "",
  });
  const args = buildArgs("copy", "source");
  await createTable("after_the_move");
  const { backup } = await pegasus.findMetaRoles();
  const crash = simulateCrashAtPoint(PRIMARY_META_STOPPED);
  expect((await withCommandTimeout(pegasus.scene.up(args, crash))).failed).toContain("dies here");
  await pegasus.startOrStopServer(backup, "start");

  const again = await withCommandTimeout(pegasus.scene.up(args));
  expect(again).toMatchObject({ failed: "", output: expect.stringContaining("starting over") });
  await pegasus.expectHealthyOnEnsemble("old", before);
  const first = await readFirstAttemptZnodeDump("zk-old1", "set-aside-*-2.dump.gz");
  // The first dump must still hold the data from before the first attempt, and therefore not the new table.
  expect(first).toContain('"app_name":"stat"');
  expect(first).not.toContain("after_the_move");
});

test("if a client writes to the abandoned ensemble, the same command copies its writes once it has stopped", async () => {
  expect(await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target")))).toMatchObject({
    failed: "",
  });
  const args = buildArgs("copy", "source");
  const writer = await startForeignWriter(pegasus.scene.newEnsemble[0]);
  const stopped = await withCommandTimeout(pegasus.scene.up(args));
  await writer.stop();
  expect(stopped.failed).toContain("the two sides differ after the copy");

  expect(await withCommandTimeout(pegasus.scene.up(args))).toMatchObject({ failed: "" });
  await pegasus.expectHealthyOnEnsemble("old", before);
  // A move by recovery must now be refused, because it would lose the foreign znode that was just copied.
  expect((await withCommandTimeout(pegasus.scene.up(buildArgs("recover", "target")))).failed).toContain(
    FOREIGN_ZNODE,
  );
  const client = await connectZooKeeper({
    host: createLabHostDialler(pegasus.lab.oldEnsemble[0]),
    port: 2181,
  });
  await client.delete(FOREIGN_ZNODE).finally(() => client.close());
});

test("if a meta is started before the recovery, the run starts over and keeps its first backup of the root", async () => {
  const args = buildArgs("recover", "target");
  const crash = simulateCrashAtPoint(afterStep("pg.edit", { host: "pg-meta2" }));
  expect((await withCommandTimeout(pegasus.scene.up(args, crash))).failed).toContain("dies here");
  await pegasus.startOrStopServer("pg-meta1", "start");

  const again = await withCommandTimeout(pegasus.scene.up(args));
  expect(again).toMatchObject({ failed: "", output: expect.stringContaining("starting over") });
  await pegasus.expectHealthyOnEnsemble("new", before);
  expect(await readFirstAttemptZnodeDump("pg-meta1", "pegasus-root-*-2.dump.gz")).toContain(
    '"app_name":"stat"',
  );

  const waits = simulateCrashAtPoint(afterStep("start for recovery"));
  expect(
    (await withCommandTimeout(pegasus.scene.up(buildArgs("recover", "source"), waits))).failed,
  ).toContain("dies here");
  // Method `copy` must be refused in both directions: the half-done recovery left an empty root, so every table would
  // be lost.
  for (const active of ["source", "target"] as const)
    expect((await withCommandTimeout(pegasus.scene.up(buildArgs("copy", active)))).failed).toContain(
      "a recovery is half done",
    );
  expect(await withCommandTimeout(pegasus.scene.up(buildArgs("recover", "source")))).toMatchObject({
    failed: "",
  });
  await pegasus.expectHealthyOnEnsemble("old", before);
});

// Tests of method `recover` must come before this test: once a table is dropped, a recovery is refused.
test("a table that is dropped after it was recorded stops the repointing until acceptLost is set", async () => {
  await createTable("to_be_dropped");
  const result = await runWithFaultBetweenSteps(
    (onStep) => pegasus.scene.up(buildArgs("copy", "target"), onStep),
    afterStep("pg.record"),
    () => pegasus.runPegasusShell("drop to_be_dropped"),
  );
  expect(result.failed).toMatch(/table to_be_dropped .* is gone.*acceptLost: true/);

  const accepting = pegasus.buildArgs("copy", (consumer) => (consumer["acceptLost"] = true));
  expect(await withCommandTimeout(pegasus.scene.up({ ...accepting, active: "target" }))).toMatchObject({
    failed: "",
  });
  before = { ...(await pegasus.readStateOnceHealthy()), level: before.level };
  await pegasus.expectHealthyOnEnsemble("new", before);
});

test("if too few replica servers are ALIVE in a rollback, the same command restores the meta level after the fix", async () => {
  const args = buildArgs("copy", "source");
  const dead = ["pg-rep1", "pg-rep2"];
  await Promise.all(dead.map(faults["loses its power"].begin));
  await pollUntil("a freezed cluster", async () => {
    const info = await pegasus.runPegasusShell("cluster_info");
    return info.includes(": freezed") ? undefined : info;
  });

  const stopped = await withCommandTimeout(pegasus.scene.up(args));
  expect(stopped.failed).toContain("not healthy 30 s after the metas started");
  await Promise.all(dead.map(faults["loses its power"].end));
  expect(await withCommandTimeout(pegasus.scene.up(args))).toMatchObject({ failed: "" });

  before = { ...before, replicaServers: (await pegasus.readStateOnceHealthy()).replicaServers };
  await pegasus.expectHealthyOnEnsemble("old", before);
});

test("a table that is created after the rollback's copy survives, because the next migration finishes the rollback first", async () => {
  expect(await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target")))).toMatchObject({
    failed: "",
  });
  expect(await withCommandTimeout(pegasus.scene.moveBack(buildArgs("copy", "source")))).toMatchObject({
    failed: "",
  });
  await pegasus.startOrStopServer("pg-meta2", "start");
  await createTable("after_the_way_back");

  const moved = await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target")));
  expect(moved).toMatchObject({ failed: "", output: expect.stringContaining("that move is finished first") });
  await pegasus.expectHealthyOnEnsemble("new", before);
});

test("a table that is created after the cluster was recorded is not overwritten by the copy", async () => {
  expect(await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target")))).toMatchObject({
    failed: "",
  });
  expect(await withCommandTimeout(pegasus.scene.moveBack(buildArgs("copy", "source")))).toMatchObject({
    failed: "",
  });
  await stopMetasAndCancelAutoRestart();
  let backup = "";
  const crash: StepListener = (event) => {
    backup = event.step.host;
    simulateCrashAtPoint(BACKUP_META_STOPPED)(event);
  };
  expect((await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target"), crash))).failed).toContain(
    "dies here",
  );
  await pegasus.startOrStopServer(backup, "start");
  await createTable("after_the_record");

  const refused = await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target")));
  expect(refused.failed).toContain(backup);
  expect(refused.failed).toContain("active as it was before");

  expect(await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "source")))).toMatchObject({
    failed: "",
  });
  await pegasus.expectHealthyOnEnsemble("old", before);
});

test("a table that is created by an already edited meta after a failed repointing survives the rollback", async () => {
  const { primary, backup } = await pegasus.findMetaRoles();
  const result = await runWithFaultBetweenSteps(
    (onStep) => pegasus.scene.up(buildArgs("copy", "target"), onStep),
    afterStep("pg.copyAgain"),
    () => faults["loses its power"].begin(primary),
  );
  expectSuccessOrActionableError(result, primary);
  expect(result.failed).not.toBe("");
  await pegasus.scene.lab.host(primary).start();
  await pegasus.startOrStopServer(primary, "stop");
  await pegasus.startOrStopServer(backup, "start");
  await createTable("by_the_edited_one");
  // The next run stops this meta server, but dies before its journal says so.
  const crash = simulateCrashAtPoint(afterStep("pg.ensureStopped"));
  expect((await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "target"), crash))).failed).toContain(
    "dies here",
  );
  expect(await pegasus.scene.runOnHost(backup, "/usr/bin/ss -Hltn 'sport = :34601'")).toBe("");

  expect(await withCommandTimeout(pegasus.scene.up(buildArgs("copy", "source")))).toMatchObject({
    failed: "",
  });
  await pegasus.expectHealthyOnEnsemble("old", before);
  expect(await pegasus.hashMetaConfigs()).toEqual(originals);
});

/** Stops the meta servers and cancels the primary's automatic restart, as if their hosts had rebooted without them. */
async function stopMetasAndCancelAutoRestart(): Promise<void> {
  const script = `for folder in /var/lib/pulumi-zookeeper/*/meta-34601; do
    [ ! -d "$folder" ] || { touch "$folder/cancel" && flock "$folder/runs" rm -r "$folder"; }
  done`;
  for (const { name } of pegasus.metas) {
    await pegasus.scene.runOnHost(name, script);
    await pegasus.startOrStopServer(name, "stop");
  }
}

/**
 * Returns the znode data in the first attempt's dump.
 * @param second a glob for the dump of the restarted run
 */
async function readFirstAttemptZnodeDump(host: string, second: string): Promise<string> {
  const script = `set -- $(ls -t /var/lib/pulumi-zookeeper/*/${second}) && zcat "\${1%-2.dump.gz}.dump.gz"`;
  const lines = (await pegasus.scene.runOnHost(host, script))
    .split("\n")
    .map((line) => JSON.parse(line) as { data?: string });
  return lines.map(({ data }) => Buffer.from(data ?? "", "base64").toString()).join("\n");
}

/** Writes below the cluster's root as fast as the server accepts it, to a znode that no meta server reads. */
async function startForeignWriter(server: HostSpec | undefined): Promise<{ stop: () => Promise<void> }> {
  const client = await connectZooKeeper({ host: createLabHostDialler(server), port: 2181 });
  await client.create(FOREIGN_ZNODE, Buffer.from("0"));
  let stopped = false;
  const writing = (async () => {
    for (let n = 0; !stopped; n++)
      await client.setData(FOREIGN_ZNODE, Buffer.from(String(n).padStart(9, "0")));
  })();
  return {
    async stop() {
      stopped = true;
      await writing;
      await client.close();
    },
  };
}

/** Creates a table through the leading meta server, and adds it to the state that later checks expect. */
async function createTable(table: string): Promise<void> {
  await pegasus.readStateOnceHealthy();
  expect(await pegasus.runPegasusShell(`create ${table} -p 4`)).toContain("succeed");
  before = { ...(await pegasus.readStateOnceHealthy()), level: before.level };
  expect(before.tables.join("\n")).toContain(table);
}
