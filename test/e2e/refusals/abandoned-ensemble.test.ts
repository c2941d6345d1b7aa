/**
 * Tests the ensemble that a move abandons: it must stay down, and no client's write may be overwritten or
 * deleted. The tests follow the advice in each message. They share one lab, and each continues from the state that the
 * previous test left.
 */
import { formatProblem } from "../../../core/engine/errors";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { repointOrRollBack } from "../../../core/operations/migration/move";
import { previewMigration } from "../../../core/operations/migration/preview";
import { queryClickHouse, waitForWritableTables } from "../../lab/clickhouse";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec } from "../../lab/layout";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { readLossTokens } from "../../loss-tokens";
import { SOURCE_SERVER_SCRIPT, Scene, captureRun } from "../direct/scene";
import { readTree, withZooKeeperSession, createZnodes } from "../direct/tree";
import { waitForOwnServersQuorum } from "../harness/own-server";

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

    expect((await scene.up(buildRollbackArgs())).failed).toMatch(/\/others.*\[writes-would-be-replaced\]/s);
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
    expect(refusal).toContain("[source-serves-again]");

    await runOnHosts(listSourceHosts(), /on each of its hosts: (.*); then run/.exec(refusal)?.[1] ?? "false");
    await simulateConfigManagementRun();

    await expectServersDown(listSourceHosts());
    expect(await previewMigrationAsText(buildClickHouseMigrationArgs())).toMatch(/^accepted/);
  });
});
