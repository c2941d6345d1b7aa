/**
 * Tests the ensemble that a move or an undo abandons: it must stay down, and no client's write may be overwritten or
 * deleted. The tests follow the advice in each message. They share one lab, and each continues from the state that the
 * previous test left.
 */
import { readDrift, ensureEnsemble } from "../../core/migration/operations/install";
import type { MigrationArgs } from "../../core/migration/state/args";
import { repointOrRollBack } from "../../core/migration/operations/move";
import { previewMigration } from "../../core/migration/operations/preview";
import { standBy } from "../../core/migration/operations/standby";
import { formatProblem } from "../../core/engine/errors";
import { serviceCommand } from "../../core/zookeeper/server/ensemble-of";
import { undoGuard } from "../../core/zookeeper/steps/undo/undo-guard";
import { query, untilWritable } from "../lab/clickhouse";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec } from "../lab/layout";
import { modeOf, untilQuorum } from "../lab/old-zookeeper";
import { until } from "../lab/wait";
import { diesAt, withoutFirewall } from "./direct/faults";
import { after } from "./direct/places";
import { OLD_SERVER, Scene, tell, type OnStep } from "./direct/scene";
import { readTree, withZooKeeper, write } from "./direct/tree";

const METRIKA = "/etc/clickhouse-server/metrika.xml";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("clickhouse");
});
afterAll(() => scene?.close());

const old = () => scene.lab.oldEnsemble;
const onEach = (hosts: readonly HostSpec[], script: string) =>
  Promise.all(hosts.map(({ name }) => scene.on(name, script)));

/** Builds migration arguments with ClickHouse as the consumer. */
function args(change: Readonly<Record<string, unknown>> = {}): MigrationArgs {
  return scene.args((input) => {
    input.consumers = input["lab consumers"] as typeof input.consumers;
    Object.assign(input, { strategy: "auto", ...change });
  });
}

/** Returns the reasons for the refusal, or "accepted" followed by the summary. */
async function preview(wanted: MigrationArgs): Promise<string> {
  const { said, failed } = await tell(async (say) => {
    const shown = await previewMigration(wanted, { say });
    if ("problems" in shown) throw new Error(shown.problems.map(formatProblem).join("\n"));
    say("summary" in shown ? shown.summary.flat().join("\n") : "nothing to do");
  });
  return failed === "" ? `accepted\n${said}` : failed;
}

async function expectKept(paths: readonly string[], side: "old" | "new"): Promise<void> {
  expect(Object.keys(await readTree(scene.lab.inventory[side]))).toEqual(expect.arrayContaining([...paths]));
}

/** Waits until no server runs on the hosts. A server that started successfully would never exit, so this times out. */
async function expectDown(hosts: readonly HostSpec[]): Promise<void> {
  const running = async () => (await onEach(hosts, "pgrep -x java || true")).join("") || undefined;
  await until("every server has exited", running, 30_000);
}

/** Imitates a configuration management agent, which rewrites `myid` and runs the start command. */
function agentRuns(): Promise<unknown> {
  return Promise.all(
    old().map(({ name }, at) =>
      scene.on(name, `echo ${at + 1} >${ZK_DATA_DIR}/myid; ${OLD_SERVER} start || true`),
    ),
  );
}

async function reboot(hosts: readonly HostSpec[]): Promise<void> {
  await Promise.all(hosts.map(({ name }) => scene.lab.host(name).kill()));
  await Promise.all(hosts.map(({ name }) => scene.lab.host(name).start()));
}

/** Runs `standby` until the source replicates, and then simulates a crash. */
async function standByOnce(): Promise<void> {
  let isPrepared = false;
  const step: OnStep = (event) => (isPrepared ||= after("zk.replicate").isAt(event));
  // Crashes on the next log line, by which time all steps are in the journal.
  const say = () => {
    if (isPrepared) throw new Error("the operator's process dies here");
  };
  const { failed } = await tell(() => standBy(args(), { say, show: () => undefined, step }));
  expect(failed).toContain("dies here");
}

describe("a target that clients have written to is not undone", () => {
  test("strategy auto does not fall back to a snapshot after a live move was reviewed", async () => {
    const told = await withoutFirewall(scene.lab.host("zk-new2"), () =>
      scene.forward({ ...args(), reviewed: "live" }),
    );
    expect(told.failed).toMatch(/zk-new2.*use strategy snapshot.*the source serves again, untouched/s);
    expect(told.said).not.toContain("stop (leader)");
  });

  test("the rollback copies a write that reached the target just before the operator crashed", async () => {
    const bySnapshot = args({ strategy: "snapshot" });
    expect((await scene.forward(bySnapshot, diesAt(after("zk.awaitQuorum")))).failed).toContain("dies here");
    const written = await write(scene.lab.inventory.new, "/early", 10);

    const rollback = await scene.up({ ...bySnapshot, active: "source" });

    expect(rollback).toMatchObject({
      failed: "",
      said: expect.stringContaining("clients have written there (create /early)"),
    });
    await expectKept(written, "old");
    await untilWritable(scene.lab.clickhouse);
  });

  test("an abandoned target is not started by a refresh or an update", async () => {
    const target = scene.target((one) => delete one["startsWithData"]);
    expect(await readDrift(target)).toEqual([]);
    const { said } = await tell((say) => ensureEnsemble(target, { say }));
    expect(said).toContain("left stopped: zk-new1, zk-new2, zk-new3; a move has left them");
    await expectDown(scene.newEnsemble);
  });

  test("a write that arrives after the undo's first check keeps the source stopped, and the rollback copies it", async () => {
    // With ClickHouse stopped, the target receives no writes, so the move can still be undone.
    await onEach(scene.lab.clickhouse, "clickhouse-service stop");
    const alone = scene.args((input) => (input["strategy"] = "live"));
    expect(await scene.forward(alone)).toMatchObject({ failed: "" });
    let written: string[] = [];
    const { undo } = undoGuard.handler;
    jest.spyOn(undoGuard.handler, "undo").mockImplementationOnce(async (context) => {
      written = await write(scene.lab.inventory.new, "/late", 10);
      await expectDown(old());
      return undo?.(context);
    });

    const rollback = await scene.back(alone);

    expect(rollback).toMatchObject({ failed: "", said: expect.stringContaining("(create /late)") });
    await expectKept(written, "old");
    await onEach(scene.lab.clickhouse, "clickhouse-service start");
    await untilWritable(scene.lab.clickhouse);
  });

  test("the rollback copies the files of a target that took writes and lost its quorum before any repointing", async () => {
    const bySnapshot = args({ strategy: "snapshot" });
    expect(await scene.forward(bySnapshot)).toMatchObject({ failed: "" });
    const written = await write(scene.lab.inventory.new, "/by-hand", 10);
    await onEach(scene.newEnsemble, serviceCommand(scene.target(), "stop"));

    expect(await scene.up({ ...bySnapshot, active: "source" })).toMatchObject({ failed: "" });

    await expectKept(written, "old");
    await untilWritable(scene.lab.clickhouse);
  });
});

describe("a source that other clients share", () => {
  const shared = (change = {}) => args({ strategy: "snapshot", fence: "consumersOnly", ...change });
  const back = (change = {}) => shared({ active: "source", ...change });
  let written: string[];

  test("is not stopped for a rollback while those clients are connected, even with acceptForeignClients", async () => {
    expect(await preview(shared({ onFailure: "rollBack" }))).toContain(
      "onFailure: rollBack stops the source",
    );
    expect(await scene.up(shared())).toMatchObject({ failed: "" });
    await withZooKeeper(scene.lab.inventory.old, async (other) => {
      const { failed, said } = await scene.up(back({ acceptForeignClients: true }));
      expect(failed).toContain("[foreign-clients]");
      expect(said).toBe("");
      await other.children("/");
    });
  });

  test("serves those clients again if the rollback fails", async () => {
    const before = await readTree(scene.lab.inventory.old);
    const full = `mkdir ${ZK_DATA_DIR}/.pulumi-zookeeper-staging && mount -t tmpfs -o ro full ${ZK_DATA_DIR}/.pulumi-zookeeper-staging`;
    await onEach(scene.newEnsemble, full);
    const { failed } = await scene.back(back());
    await onEach(scene.newEnsemble, `umount ${ZK_DATA_DIR}/.pulumi-zookeeper-staging`);
    expect(failed).not.toBe("");
    await untilQuorum(old());
    expect(await readTree(scene.lab.inventory.old)).toEqual(before);
  });

  test("is neither overwritten nor deleted after their writes, even if it is stopped and its former leader missed them", async () => {
    const leader = await scene.oldLeader();
    const others = old().filter(({ name }) => name !== leader);
    await scene.on(leader, `${OLD_SERVER} stop`);
    await untilQuorum(others);
    written = await write(others.map(({ address }) => `${address}:2181`).join(","), "/others", 10);
    await onEach(others, `${OLD_SERVER} stop`);

    expect((await scene.up(back())).failed).toContain("create /others in the source's logs since the fence");
    expect(() => shared({ finalized: true, cleanUpSource: true })).toThrow("other clients would be deleted");
    const disguised = args({ finalized: true, cleanUpSource: true });
    const refusal = /cleanUpSource: .*left running for other clients, and create \/others/;
    expect(await preview(disguised)).toMatch(refusal);
    expect((await scene.up(disguised)).failed).toMatch(refusal);

    await onEach(old(), `${OLD_SERVER} start`);
    await untilQuorum(old());
    await expectKept(written, "old");
  });

  test("is overwritten by a rollback once the loss is accepted, and keeps their writes in a backup", async () => {
    expect(await scene.up(back({ acceptDataLoss: true }))).toMatchObject({ failed: "" });
    const backups = await onEach(old(), `grep -rl /others/n9 ${ZK_DATA_LOG_DIR}/version-2.aside-* || true`);
    expect(backups.filter(Boolean).length).toBeGreaterThanOrEqual(2);
    await untilWritable(scene.lab.clickhouse);
  });
});

describe("an abandoned source stays down", () => {
  const insert = (at: number, id: number) =>
    query(scene.lab.clickhouse[at]!, `INSERT INTO lab.events VALUES (today(), 'agent', ${id}, '')`);

  test("the preview warns of configuration management", async () => {
    const header = "<!-- This file is managed by Puppet. Local changes will be lost. -->";
    await onEach(
      scene.lab.clickhouse,
      `{ echo '${header}'; cat ${METRIKA}; } >/root/wanted.xml && cat /root/wanted.xml >${METRIKA}`,
    );
    await onEach(old(), `sed -i '1i # Ansible managed' ${scene.lab.inventory.source.home}/conf/zoo.cfg`);
    const shown = await preview(args());
    expect(shown).toContain(`ck1, ck2: ${METRIKA} looks managed (a comment names Puppet)`);
    expect(shown).toMatch(/zk-old1, zk-old2, zk-old3: \S+zoo.cfg looks managed \(a comment names Ansible\)/);
  });

  test("when an agent restores myid and a consumer's file, and starts everything", async () => {
    expect(await scene.up(args())).toMatchObject({ failed: "" });
    await agentRuns();
    await expectDown(old());
    await scene.on("ck2", `cat /root/wanted.xml >${METRIKA}`);
    await insert(0, 1);

    const [consumer] = args().consumers;
    const repaired = await tell((say) =>
      repointOrRollBack({ consumer: consumer!, migration: args() }, { say }),
    );

    expect(repaired).toMatchObject({ failed: "", said: expect.stringContaining("was changed since") });
    await untilWritable(scene.lab.clickhouse);
  });

  test("unless it is re-enabled by hand, which the preview reports with advice that works", async () => {
    await onEach(old(), `rm -r ${ZK_DATA_LOG_DIR}/version-2/log.7ffffffffffffff[ef]; ${OLD_SERVER} start`);
    await untilQuorum(old());
    const refusal = await preview(args());
    expect(refusal).toMatch(/found the old ensemble serving again.*No client has written there yet/);

    await onEach(old(), /on each of its hosts: (.*); then run/.exec(refusal)?.[1] ?? "false");
    await agentRuns();

    await expectDown(old());
    expect(await preview(args())).toMatch(/^accepted/);
  });

  test("when its hosts reboot during standby and lose the firewall rule", async () => {
    await standByOnce();
    expect(await preview(args())).toMatch(/^accepted/);
    await reboot(old());
    await agentRuns();
    await expectDown(old());
  });

  test("and a write that reaches it during standby is reported and not deleted", async () => {
    await standByOnce();
    await onEach(old(), "nft flush ruleset");
    await write(scene.lab.inventory.old, "/stray", 3);
    expect(await preview(args())).toMatch(/serving again, and create \/stray in the source's logs/);

    const cleaning = args({ finalized: true, cleanUpSource: true });
    expect((await scene.up(cleaning)).failed).toMatch(/cleanUpSource: .*create \/stray/);

    await expectDown(old());
    expect(await onEach(old(), `grep -sl /stray ${ZK_DATA_LOG_DIR}/version-2/log.* | wc -l`)).toEqual([
      "1",
      "1",
      "1",
    ]);
    expect(await scene.up(args({ active: "source", acceptDataLoss: true }))).toMatchObject({ failed: "" });
  });

  test("after standby and finalized, with its data removed", async () => {
    await untilWritable(scene.lab.clickhouse);
    expect(await scene.up(args())).toMatchObject({ failed: "" });
    await standByOnce();

    expect(await scene.up(args({ finalized: true, cleanUpSource: true }))).toMatchObject({ failed: "" });

    await reboot(old());
    await agentRuns();
    await expectDown(old());
    expect(
      await onEach(
        old(),
        `find ${ZK_DATA_DIR} ${ZK_DATA_LOG_DIR} -path '*version-2*' -type f ! -name README | wc -l`,
      ),
    ).toEqual(["1", "1", "1"]);
    expect(await Promise.all(scene.newEnsemble.map(modeOf))).toContain("leader");
    await insert(1, 2);
  });
});
