/**
 * Tests the ensemble that a move or an undo abandons: it must stay down, and no client's write may be overwritten or
 * deleted. The tests follow the advice in each message. They share one lab, and each continues from the state that the
 * previous test left.
 */
import { readEnsembleDrift, ensureEnsemble } from "../../../core/operations/ensemble/ensure";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { moveData, repointOrRollBack } from "../../../core/operations/migration/move";
import { previewMigration } from "../../../core/operations/migration/preview";
import { runStandby } from "../../../core/operations/migration/standby";
import { formatProblem } from "../../../core/engine/errors";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import { undoGuard } from "../../../core/zookeeper/steps/undo/undo-guard";
import { queryClickHouse, waitForWritableTables } from "../../lab/clickhouse";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec } from "../../lab/layout";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { simulateCrashAtPoint, withFailingFirewallTools } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { SOURCE_SERVER_SCRIPT, Scene, captureRun, type StepListener } from "../direct/scene";
import { readTree, withZooKeeperSession, createZnodes } from "../direct/tree";
import { waitForOwnServersQuorum } from "../harness/own-server";
import { readLossTokens } from "../../loss-tokens";

const METRIKA = "/etc/clickhouse-server/metrika.xml";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("clickhouse");
});
afterAll(() => scene?.close());

const listSourceHosts = () => scene.lab.oldEnsemble;
const runOnHosts = (hosts: readonly HostSpec[], script: string) =>
  Promise.all(hosts.map(({ name }) => scene.runOnHost(name, script)));

/** Builds migration arguments with ClickHouse as the consumer. */
function buildClickHouseMigrationArgs(change: Readonly<Record<string, unknown>> = {}): MigrationArgs {
  return scene.buildArgs((input) => {
    input.consumers = input["lab consumers"] as typeof input.consumers;
    Object.assign(input, { strategy: "auto", ...change });
  });
}

/** Returns the reasons for the refusal, or "accepted" followed by the summary. */
async function previewMigrationAsText(wanted: MigrationArgs): Promise<string> {
  const { output, failed } = await captureRun(async (log) => {
    const shown = await previewMigration(wanted, { log });
    if ("problems" in shown) throw new Error(shown.problems.map(formatProblem).join("\n"));
    log("summary" in shown ? shown.summary.flat().join("\n") : "nothing to do");
  });
  return failed === "" ? `accepted\n${output}` : failed;
}

async function expectZnodesExist(paths: readonly string[], side: "old" | "new"): Promise<void> {
  expect(Object.keys(await readTree(scene.lab.inventory[side]))).toEqual(expect.arrayContaining([...paths]));
}

/** Waits until no ZooKeeper process runs on the hosts. Fails by timeout if a server has started and stays up. */
async function expectServersDown(hosts: readonly HostSpec[]): Promise<void> {
  const listJavaPids = async () => (await runOnHosts(hosts, "pgrep -x java || true")).join("") || undefined;
  await pollUntil("every server has exited", listJavaPids, 30_000);
}

/** Imitates a configuration management agent, which rewrites `myid` and runs the start command. */
function simulateConfigManagementRun(): Promise<unknown> {
  return Promise.all(
    listSourceHosts().map(({ name }, index) =>
      scene.runOnHost(name, `echo ${index + 1} >${ZK_DATA_DIR}/myid; ${SOURCE_SERVER_SCRIPT} start || true`),
    ),
  );
}

async function rebootHosts(hosts: readonly HostSpec[]): Promise<void> {
  await Promise.all(hosts.map(({ name }) => scene.lab.host(name).kill()));
  await Promise.all(hosts.map(({ name }) => scene.lab.host(name).start()));
}

/** Runs `standby` until the source replicates, and then simulates a crash. */
async function runStandbyAndCrash(): Promise<void> {
  let isPrepared = false;
  const step: StepListener = (event) => (isPrepared ||= afterStep("zk.replicate").isAt(event));
  // Simulates the crash at the first log line after replication has begun, when all steps are in the journal.
  const log = () => {
    if (isPrepared) throw new Error("the operator's process dies here");
  };
  const { failed } = await captureRun(() =>
    runStandby(async () => buildClickHouseMigrationArgs(), { log, show: () => undefined, step }),
  );
  expect(failed).toContain("dies here");
}

/** Crashes a move once the target serves. The target's firewall tools fail, so it accepts clients before the commit. */
async function crashWithTargetOpen(args: MigrationArgs): Promise<void> {
  const migrate = scene.newEnsemble.reduce(
    (act, { name }) =>
      () =>
        withFailingFirewallTools(scene.lab.host(name), act),
    () => scene.migrate(args, simulateCrashAtPoint(afterStep("zk.awaitQuorum"))),
  );
  expect((await migrate()).failed).toContain("dies here");
}

describe("a target that clients have written to is not undone", () => {
  test("strategy auto does not fall back to a snapshot after a live move was reviewed", async () => {
    const result = await withFailingFirewallTools(scene.lab.host("zk-new2"), () =>
      captureRun((log) =>
        moveData(buildClickHouseMigrationArgs(), "target", { log, reviewed: { strategy: "live" } }),
      ),
    );
    expect(result.failed).toMatch(/zk-new2.*use strategy snapshot.*the source serves again, untouched/s);
    expect(result.output).not.toContain("freeze the");
  });

  test("the rollback copies a write that reached the target just before the operator crashed", async () => {
    const bySnapshot = buildClickHouseMigrationArgs({ strategy: "snapshot" });
    await crashWithTargetOpen(bySnapshot);
    const written = await createZnodes(scene.lab.inventory.new, "/early", 10);

    const rollback = await scene.up({ ...bySnapshot, active: "source" });

    expect(rollback).toMatchObject({
      failed: "",
      output: expect.stringContaining("clients have written there (create /early)"),
    });
    await expectZnodesExist(written, "old");
    await waitForWritableTables(scene.lab.clickhouse);
  });

  test("an abandoned target is not started by a refresh or an update", async () => {
    const target = scene.buildTargetArgs((ensemble) => delete ensemble["startsWithData"]);
    expect(await readEnsembleDrift(target)).toEqual([]);
    const { output } = await captureRun((log) => ensureEnsemble(target, { log }));
    expect(output).toContain("left stopped: zk-new1, zk-new2, zk-new3; a move has left them");
    await expectServersDown(scene.newEnsemble);
  });

  test("a write that arrives after the undo's first check keeps the source stopped, and the rollback copies it", async () => {
    // Stops ClickHouse so that the target receives no writes, and the move can still be undone.
    await runOnHosts(scene.lab.clickhouse, "clickhouse-service stop");
    const alone = scene.buildArgs((input) => (input["strategy"] = "snapshot"));
    await crashWithTargetOpen(alone);
    let written: string[] = [];
    const { undo } = undoGuard.handler;
    jest.spyOn(undoGuard.handler, "undo").mockImplementationOnce(async (context) => {
      written = await createZnodes(scene.lab.inventory.new, "/late", 10);
      // The source is frozen, so its processes still exist.
      expect(await Promise.all(listSourceHosts().map(queryServerMode))).not.toContain("leader");
      return undo?.(context);
    });

    const rollback = await scene.up({ ...alone, active: "source" });

    expect(rollback).toMatchObject({ failed: "", output: expect.stringContaining("(create /late)") });
    await expectZnodesExist(written, "old");
    await runOnHosts(scene.lab.clickhouse, "clickhouse-service start");
    await waitForWritableTables(scene.lab.clickhouse);
  });

  test("the rollback copies the files of a target that took writes and lost its quorum before any repointing", async () => {
    const bySnapshot = buildClickHouseMigrationArgs({ strategy: "snapshot" });
    expect(await scene.migrate(bySnapshot)).toMatchObject({ failed: "" });
    const written = await createZnodes(scene.lab.inventory.new, "/by-hand", 10);
    await runOnHosts(scene.newEnsemble, formatServiceCommand(scene.buildTargetArgs(), "stop"));

    expect(await scene.up({ ...bySnapshot, active: "source" })).toMatchObject({ failed: "" });

    await expectZnodesExist(written, "old");
    await waitForWritableTables(scene.lab.clickhouse);
  });
});

describe("a source that was restarted by hand for other clients", () => {
  const buildSnapshotArgs = (change = {}) =>
    buildClickHouseMigrationArgs({ strategy: "snapshot", ...change });
  const buildRollbackArgs = (change = {}) => buildSnapshotArgs({ active: "source", ...change });
  let written: string[];

  test("is not stopped for a rollback while those clients are connected, even with acceptForeignClients", async () => {
    expect(await scene.up(buildSnapshotArgs())).toMatchObject({ failed: "" });
    await Promise.all(
      listSourceHosts().map(({ name }) =>
        scene.reenableAndStartServer(name, `${SOURCE_SERVER_SCRIPT} start`),
      ),
    );
    await waitForLabQuorum(listSourceHosts());
    await withZooKeeperSession(scene.lab.inventory.old, async (other) => {
      const { failed, output } = await scene.up(buildRollbackArgs({ acceptForeignClients: true }));
      expect(failed).toContain("[foreign-clients]");
      expect(output).toBe("");
      await other.children("/");
    });
  });

  test("is neither overwritten nor deleted after their writes, even if it is stopped and its former leader missed them", async () => {
    const leader = await scene.findSourceLeader();
    const others = listSourceHosts().filter(({ name }) => name !== leader);
    await scene.runOnHost(leader, `${SOURCE_SERVER_SCRIPT} stop`);
    await waitForLabQuorum(others);
    written = await createZnodes(others.map(({ address }) => `${address}:2181`).join(","), "/others", 10);
    await runOnHosts(others, `${SOURCE_SERVER_SCRIPT} stop`);

    expect((await scene.up(buildRollbackArgs())).failed).toContain(
      "create /others in the source's logs since the fence",
    );
    const cleaning = buildSnapshotArgs({ finalized: true, cleanUpSource: true });
    const refusal = /cleanUpSource: .*create \/others.*\[source-has-other-data\]/s;
    expect(await previewMigrationAsText(cleaning)).toMatch(refusal);
    expect((await scene.up(cleaning)).failed).toMatch(refusal);

    await runOnHosts(listSourceHosts(), `${SOURCE_SERVER_SCRIPT} start`);
    await waitForLabQuorum(listSourceHosts());
    await expectZnodesExist(written, "old");
  });

  test("is overwritten by a rollback once the loss is accepted, and keeps their writes in a backup", async () => {
    const acceptLoss = readLossTokens((await scene.up(buildRollbackArgs())).failed);
    expect(await scene.up(buildRollbackArgs({ acceptLoss }))).toMatchObject({ failed: "" });
    const backups = await runOnHosts(
      listSourceHosts(),
      `grep -rl /others/n9 ${ZK_DATA_LOG_DIR}/version-2.aside-* || true`,
    );
    expect(backups.filter(Boolean).length).toBeGreaterThanOrEqual(2);
    await waitForWritableTables(scene.lab.clickhouse);
  });
});

describe("an abandoned source stays down", () => {
  const insertEventRow = (index: number, id: number) =>
    queryClickHouse(
      scene.lab.clickhouse[index]!,
      `INSERT INTO lab.events VALUES (today(), 'agent', ${id}, '')`,
    );

  test("the preview warns of configuration management", async () => {
    const header = "<!-- This file is managed by Puppet. Local changes will be lost. -->";
    await runOnHosts(
      scene.lab.clickhouse,
      `{ echo '${header}'; cat ${METRIKA}; } >/root/wanted.xml && cat /root/wanted.xml >${METRIKA}`,
    );
    await runOnHosts(
      listSourceHosts(),
      `sed -i '1i # Ansible managed' ${scene.lab.inventory.source.home}/conf/zoo.cfg`,
    );
    const shown = await previewMigrationAsText(buildClickHouseMigrationArgs());
    expect(shown).toContain(`ck1, ck2: ${METRIKA} looks managed (a comment names Puppet)`);
    expect(shown).toMatch(/zk-old1, zk-old2, zk-old3: \S+zoo.cfg looks managed \(a comment names Ansible\)/);
  });

  test("when an agent restores myid and a consumer's file, and starts everything", async () => {
    expect(await scene.up(buildClickHouseMigrationArgs())).toMatchObject({ failed: "" });
    await simulateConfigManagementRun();
    await expectServersDown(listSourceHosts());
    await scene.runOnHost("ck2", `cat /root/wanted.xml >${METRIKA}`);
    await insertEventRow(0, 1);

    const [consumer] = buildClickHouseMigrationArgs().consumers;
    const repaired = await captureRun((log) =>
      repointOrRollBack({ consumer: consumer!, migration: buildClickHouseMigrationArgs() }, { log }),
    );

    expect(repaired).toMatchObject({ failed: "", output: expect.stringContaining("was changed since") });
    await waitForWritableTables(scene.lab.clickhouse);
  });

  test("unless it is re-enabled by hand, which the preview reports with advice that works", async () => {
    await runOnHosts(
      listSourceHosts(),
      `rm -r ${ZK_DATA_LOG_DIR}/version-2/log.7ffffffffffffff[ef]; ${SOURCE_SERVER_SCRIPT} start`,
    );
    await waitForOwnServersQuorum(scene.lab, listSourceHosts());
    const refusal = await previewMigrationAsText(buildClickHouseMigrationArgs());
    expect(refusal).toMatch(/the old ensemble is serving again.*No client has written there yet/);

    await runOnHosts(listSourceHosts(), /on each of its hosts: (.*); then run/.exec(refusal)?.[1] ?? "false");
    await simulateConfigManagementRun();

    await expectServersDown(listSourceHosts());
    expect(await previewMigrationAsText(buildClickHouseMigrationArgs())).toMatch(/^accepted/);
  });

  test("when its hosts reboot during standby and lose the firewall rule", async () => {
    await runStandbyAndCrash();
    expect(await previewMigrationAsText(buildClickHouseMigrationArgs())).toMatch(/^accepted/);
    await rebootHosts(listSourceHosts());
    await simulateConfigManagementRun();
    await expectServersDown(listSourceHosts());
  });

  test("and a write that reaches it during standby is reported and not deleted", async () => {
    await runStandbyAndCrash();
    // The reboot in the previous test has ended the forwarding, so the old addresses lead to the source itself.
    await runOnHosts(listSourceHosts(), "nft flush ruleset; ip xfrm policy flush");
    await createZnodes(scene.lab.inventory.old, "/stray", 3);
    expect(await previewMigrationAsText(buildClickHouseMigrationArgs())).toMatch(
      /serving again, and create \/stray in the source's logs/,
    );

    const cleaning = buildClickHouseMigrationArgs({ finalized: true, cleanUpSource: true });
    expect((await scene.up(cleaning)).failed).toMatch(/cleanUpSource: .*create \/stray/);

    await expectServersDown(listSourceHosts());
    expect(
      await runOnHosts(listSourceHosts(), `grep -sl /stray ${ZK_DATA_LOG_DIR}/version-2/log.* | wc -l`),
    ).toEqual(["1", "1", "1"]);
    const refused = await scene.up(buildClickHouseMigrationArgs({ active: "source" }));
    expect(
      await scene.up(
        buildClickHouseMigrationArgs({ active: "source", acceptLoss: readLossTokens(refused.failed) }),
      ),
    ).toMatchObject({
      failed: "",
    });
  });

  test("after standby and finalized, with its data removed", async () => {
    await waitForWritableTables(scene.lab.clickhouse);
    expect(await scene.up(buildClickHouseMigrationArgs())).toMatchObject({ failed: "" });
    await runStandbyAndCrash();

    expect(
      await scene.up(buildClickHouseMigrationArgs({ finalized: true, cleanUpSource: true })),
    ).toMatchObject({ failed: "" });

    await rebootHosts(listSourceHosts());
    await simulateConfigManagementRun();
    await expectServersDown(listSourceHosts());
    expect(
      await runOnHosts(
        listSourceHosts(),
        `find ${ZK_DATA_DIR} ${ZK_DATA_LOG_DIR} -path '*version-2*' -type f ! -name README | wc -l`,
      ),
    ).toEqual(["1", "1", "1"]);
    expect(await Promise.all(scene.newEnsemble.map(queryServerMode))).toContain("leader");
    await insertEventRow(1, 2);
  });
});
