/**
 * Tests ClickHouse 18.16, which has to be restarted, and its writers when a move fails halfway, when ClickHouse is
 * repointed too early, and when the list of source hosts changes. The tests share one lab, and each continues
 * from the previous test's state unless it resets the lab.
 *
 * The moves are by snapshot, so ClickHouse stays fenced until it is repointed. For live moves, see
 * clickhouse-18-live.test.ts.
 */
import { migrationLifecycle } from "../../../providers/zk-data-migration";
import { repointLifecycle } from "../../../providers/consumer-repoint";
import { ensureEnsemble } from "../../../core/operations/ensemble/ensure";
import { repointOrRollBack } from "../../../core/operations/migration/move";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import { METRIKA_XML, waitForWritableTables } from "../../lab/clickhouse";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import type { Arguments } from "../../lab/arguments";
import type { LabHost } from "../../lab/host";
import { runWithFaultBetweenSteps } from "../direct/faults";
import { FROZEN } from "../direct/run-points";
import { expectWriterRowsOnAllReplicas, insertClickHouseRow } from "../direct/rows";
import { Scene, captureRun, type CapturedRun } from "../direct/scene";
import { readTree, createZnodes } from "../direct/tree";
import { listConnectedServers } from "../harness/connections";

let scene: Scene;
/** The content of ClickHouse's metrika.xml before any move. */
let original: string;
beforeAll(async () => {
  scene = await Scene.open("clickhouse", { strategy: "snapshot", clickhouseVersion: "18.16" });
  original = await readMetrikaXml("ck1");
});
afterAll(() => scene.close());

/** Adds ClickHouse as a consumer, with pause and resume commands that each append a line to a file on ck1. */
function addClickHouseWithWriters(input: Arguments): void {
  input.consumers = input["lab consumers"] as Arguments["consumers"];
  const buildLoggingCommands = (what: string) => [{ run: `echo ${what} >> /var/tmp/writers`, on: "ck1" }];
  Object.assign(input.consumers["clickhouse"]!, {
    writers: { pause: buildLoggingCommands("pause"), resume: buildLoggingCommands("resume") },
  });
}

function buildArgsWithWriters(change: (input: Arguments) => void = () => undefined): MigrationArgs {
  return scene.buildArgs((input) => {
    addClickHouseWithWriters(input);
    change(input);
  });
}

const readPauseAndResumeLog = async () =>
  (await scene.runOnHost("ck1", "cat /var/tmp/writers 2>/dev/null || true")).split("\n");
const readMetrikaXml = (host: string) => scene.runOnHost(host, 'cat "$1"', METRIKA_XML);

/** Runs a migration in which `victim` loses power once the source is frozen. */
const migrateWithPowerCut = (victim: LabHost) =>
  runWithFaultBetweenSteps(
    (onStep) => scene.migrate(buildArgsWithWriters(), onStep),
    FROZEN,
    () => victim.kill(),
  );

async function repointClickHouse(migration: MigrationArgs): Promise<CapturedRun> {
  const [consumer] = migration.consumers;
  if (!consumer) throw new Error("no consumer");
  return captureRun((log) => repointOrRollBack({ consumer, migration, verify: [] }, { log }));
}

describe("before a move", () => {
  test("a migration that begins with the source active touches no consumer", async () => {
    const before = await readMetrikaXml("ck1");
    const stay = buildArgsWithWriters((input) => {
      input["active"] = "source";
      input.consumers["clickhouse"]!["restart"] = "false";
    });
    const { output, failed } = await scene.up(stay);
    expect([output, failed]).toEqual(["", ""]);
    expect(await readMetrikaXml("ck1")).toBe(before);
    expect(await readPauseAndResumeLog()).toEqual([""]);
  });

  test("a consumer is neither repointed nor touched before its data has moved", async () => {
    const before = await readMetrikaXml("ck1");
    const { failed } = await repointClickHouse(buildArgsWithWriters());
    expect(failed).toContain("the migration's active side is source; expected target");
    expect(failed).toContain("No consumer was touched.");
    expect(await readMetrikaXml("ck1")).toBe(before);
    expect(await listConnectedServers(scene.lab.host("ck1"))).not.toEqual([]);
    expect(await readPauseAndResumeLog()).toEqual([""]);
  });

  test("a cluster name that ClickHouse does not know is refused before the fence", async () => {
    const wrong = buildArgsWithWriters((input) =>
      Object.assign(input.consumers["clickhouse"]!, { query: { cluster: "nowhere" } }),
    );
    const { failed } = await scene.migrate(wrong);
    expect(failed).toMatch(/no cluster nowhere, only lab_cluster.*\[clickhouse-cluster-missing\]/);
    expect(await readPauseAndResumeLog()).toEqual([""]);
  });
});

describe("the first move", () => {
  beforeEach(() => scene.reset());

  test("a migration and a rollback work with host names, distributed DDL, and ClickHouse stopped before its ensemble", async () => {
    await insertClickHouseRow(scene.lab.clickhouse, "names", 1);
    const addressHostsByName = (input: Arguments) => {
      // Removes this file's `snapshot` strategy, to test host names and `pauseMode: stopped` with the default strategy.
      delete input["strategy"];
      for (const [name, host] of Object.entries({ ...input.source.hosts, ...input.target.hosts }))
        host.address = name;
    };
    const stopped = buildArgsWithWriters((input) => {
      addressHostsByName(input);
      Object.assign(input.consumers["clickhouse"]!, {
        pauseMode: "stopped",
        query: { cluster: "lab_cluster" },
      });
    });

    const { output, failed } = await scene.up(stopped);
    expect(failed).toBe("");
    expect(output).toContain("stop ClickHouse");
    expect(output.indexOf("stop ClickHouse")).toBeLessThan(output.indexOf("freeze the"));
    expect(output).toContain("the same by distributed DDL on cluster lab_cluster");
    await expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "names", 1);
    expect(await readMetrikaXml("ck1")).toContain("<host>zk-new1</host>");

    expect((await scene.up({ ...buildArgsWithWriters(addressHostsByName), active: "source" })).failed).toBe(
      "",
    );
    await expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "names", 1);
  });

  test("if a target host loses power after the fence, the source serves again automatically and the next run succeeds", async () => {
    const before = await readTree(scene.lab.inventory.old, "/seed");
    const victim = scene.lab.host("zk-new2");
    const { output, failed } = await migrateWithPowerCut(victim);

    expect(output).toContain("undoing what was done");
    expect(failed).toMatch(/zk-new2/);
    expect(failed).toContain(
      "No consumer was repointed: the source serves again, untouched, and its consumers were resumed. " +
        "Fix the cause and run pulumi up again.",
    );
    expect(await Promise.all(scene.lab.oldEnsemble.map(queryServerMode))).toContain("leader");
    expect(await readTree(scene.lab.inventory.old, "/seed")).toEqual(before);
    await waitForWritableTables(scene.lab.clickhouse);
    expect(await readPauseAndResumeLog()).toEqual(["pause", "resume"]);

    await victim.start();
    expect((await scene.migrate(buildArgsWithWriters())).failed).toBe("");
    expect((await repointClickHouse(buildArgsWithWriters())).failed).toBe("");
    expect(await readTree(scene.lab.inventory.new, "/seed")).toEqual(before);
    await waitForWritableTables(scene.lab.clickhouse);
    expect(await readPauseAndResumeLog()).toEqual(["pause", "resume", "pause", "resume"]);
  });
});

describe("after a move", () => {
  // Each test starts with the target active. `up` does nothing if the previous test already ended on the target.
  beforeEach(async () => {
    expect((await scene.up(buildArgsWithWriters())).failed).toBe("");
    await scene.runOnHost("ck1", "rm -f /var/tmp/writers");
  });

  test("a file that was edited after the move shows as drift, and is corrected without pausing the writers", async () => {
    const moved = await readMetrikaXml("ck1");
    const migration = scene.buildRawArgs(addClickHouseWithWriters);
    // Converts the properties to JSON and back, because Pulumi's engine passes them as plain JSON.
    const given = JSON.stringify({ consumer: migration.consumers["clickhouse"], migration });
    const properties = JSON.parse(given) as Record<string, unknown>;
    const readDriftAndDiff = async () => {
      const { props } = await repointLifecycle.read("clickhouse", properties);
      return [props["drift"], await repointLifecycle.diff("clickhouse", props, properties)];
    };
    expect(await readDriftAndDiff()).toEqual([[], { changes: false }]);

    const { address = "" } = scene.newEnsemble[0] ?? {};
    await scene.runOnHost("ck1", 'sed -i "s/>$2</>10.9.9.9</" "$1"', METRIKA_XML, address);
    const changed = `ck1:${METRIKA_XML} was changed since it was repointed: it names 10.9.9.9:2181, `;
    expect(await readDriftAndDiff()).toEqual([[expect.stringContaining(changed)], { changes: true }]);

    const { output, failed } = await repointClickHouse(buildArgsWithWriters());
    expect(failed).toBe("");
    expect(output).toContain(changed);
    expect(await readMetrikaXml("ck1")).toBe(moved);
    expect(await readDriftAndDiff()).toEqual([[], { changes: false }]);
    expect(await readPauseAndResumeLog()).toEqual([""]);
  });

  test("a migration after an unfinished rollback keeps ClickHouse fenced until the data is verified, even if it fails", async () => {
    const back = buildArgsWithWriters((input) => {
      input["active"] = "source";
      input.consumers["clickhouse"]!["restart"] = "false";
    });
    expect((await scene.moveBack(back)).failed).toBe("");
    expect((await repointClickHouse(back)).failed).toContain(
      "clickhouse stays fenced. Continue rolling back",
    );
    expect(await readPauseAndResumeLog()).toEqual(["pause"]);

    const victim = scene.lab.host("zk-new2");
    const { output, failed } = await migrateWithPowerCut(victim);
    expect(output).toMatch(/^ck1 +stop ClickHouse/m);
    expect(output).toMatch(/^ck2 +stop ClickHouse/m);
    expect(failed).toContain("clickhouse fenced by a rollback that did not end");
    expect(await Promise.all(scene.lab.oldEnsemble.map(queryServerMode))).toContain("leader");
    expect(await readPauseAndResumeLog()).toEqual(["pause", "pause"]);

    await victim.start();
    expect((await scene.migrate(buildArgsWithWriters())).failed).toBe("");
    expect((await repointClickHouse(buildArgsWithWriters())).failed).toBe("");
    await waitForWritableTables(scene.lab.clickhouse);
    expect((await readPauseAndResumeLog()).slice(-2)).toEqual(["pause", "resume"]);
  });

  test("writers are resumed if a rollback is reversed before ClickHouse was repointed", async () => {
    expect((await scene.moveBack(buildArgsWithWriters())).failed).toBe("");
    expect((await scene.up(buildArgsWithWriters())).failed).toBe("");
    await waitForWritableTables(scene.lab.clickhouse);
    expect(await readPauseAndResumeLog()).toEqual(["pause", "pause", "resume"]);
  });

  test("the target stays stopped until ClickHouse is repointed to the source, and must be stopped again if started by hand", async () => {
    const back = buildArgsWithWriters((input) => (input["active"] = "source"));
    expect((await scene.moveBack(back)).failed).toBe("");

    const another = scene.buildTargetArgs((target) =>
      Object.assign(target["jvm"] as object, { maxHeap: "640m" }),
    );
    const installed = await captureRun((log) => ensureEnsemble(another, { log }));
    expect(installed.failed).toBe("");
    expect(installed.output).toContain(
      "left stopped: zk-new1, zk-new2, zk-new3; clickhouse may still use them",
    );
    expect(installed.output).toMatch(/zk-new3 +write java.env/);
    expect(await Promise.all(scene.newEnsemble.map(queryServerMode))).not.toContain("leader");

    const [dead, ...survivors] = scene.newEnsemble;
    const start = formatServiceCommand(another, "start");
    await Promise.all(scene.newEnsemble.map(({ name }) => scene.reenableAndStartServer(name, start)));
    await waitForLabQuorum(scene.newEnsemble);
    const { failed } = await repointClickHouse(back);
    const stop = formatServiceCommand(another, "stop");
    expect(failed).toContain("zk-new1, zk-new2, zk-new3: the ensemble is serving");
    expect(failed).toContain(`; ${stop}; then run the same command again`);
    expect(await readPauseAndResumeLog()).toEqual(["pause"]);

    await scene.lab.host(dead!.name).kill();
    const advice = /on each of its hosts: (.*); then run/.exec(failed)?.[1] ?? "false";
    await Promise.all(survivors.map(({ name }) => scene.runOnHost(name, advice)));
    expect((await repointClickHouse(back)).failed).toBe("");
    expect(await readMetrikaXml("ck1")).toBe(original);
    await waitForWritableTables(scene.lab.clickhouse);
    expect(await readPauseAndResumeLog()).toEqual(["pause", "resume"]);

    await scene.lab.host(dead!.name).start();
    await scene.installTarget(another);
    expect(await Promise.all(scene.newEnsemble.map(queryServerMode))).not.toContain("leader");
  });
});

describe("after a finished migration", () => {
  beforeAll(() => scene.reset());

  test("changing the source's hosts after the move is refused, because only the target has the latest data", async () => {
    expect((await scene.up(buildArgsWithWriters())).failed).toBe("");
    const written = await createZnodes(scene.lab.inventory.new, "/since", 3);
    for (const active of ["target", "source"]) {
      const changed = (input: Arguments) => {
        input["active"] = active;
        delete input.source.hosts["zk-old3"];
      };
      const refusal = expect.stringMatching(
        /migration-\w+ on .*zk-new1.*: there is another migration of these hosts, whose data is on its target: move zk-old1, zk-old2, zk-old3 to zk-new1/,
      );
      expect((await scene.up(buildArgsWithWriters(changed))).failed).toEqual(refusal);
      const { failures } = await migrationLifecycle.check({}, scene.buildRawArgs(changed));
      expect(failures).toEqual([expect.objectContaining({ reason: refusal })]);
    }
    expect(Object.keys(await readTree(scene.lab.inventory.new, "/since"))).toEqual(
      expect.arrayContaining(written),
    );

    const back = { ...buildArgsWithWriters(), active: "source" as const };
    expect((await scene.up(back)).failed).toBe("");
    expect(Object.keys(await readTree(scene.lab.inventory.old, "/since"))).toEqual(
      expect.arrayContaining(written),
    );
  });
});
