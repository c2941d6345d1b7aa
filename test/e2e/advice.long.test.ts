/**
 * Checks the advice in errors that occur after the fence. Each test follows the advice, previews and runs it, and
 * expects every acknowledged write. docs/advice.md lists the tests for all other advice. The tests share one lab, and
 * each continues from the state that the previous test left.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { migration as zkDataMigration } from "../../core/resources/migration";
import type { MigrationArgs } from "../../core/migration/state/args";
import { isAsWanted, previewMigration } from "../../core/migration/operations/preview";
import { formatStatus, WRITES_GO_ON } from "../../core/migration/session/status";
import { observeStatus } from "../../core/migration/operations/status";
import { serviceCommand } from "../../core/zookeeper/server/ensemble-of";
import { backUpData } from "../../core/zookeeper/steps/undo/back-up-data";
import { undoGuard } from "../../core/zookeeper/steps/undo/undo-guard";
import { connectString, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../lab/layout";
import { modeOf, untilQuorum } from "../lab/old-zookeeper";
import { until } from "../lab/wait";
import { betweenSteps, cutOffFromOperator, diesAt, reconnectToOperator } from "./direct/faults";
import { after, LEADER_STOPPED } from "./direct/places";
import { OLD_SERVER, Scene, tell, type OnStep, type Told } from "./direct/scene";
import { readTree, withZooKeeper, write } from "./direct/tree";

const NEW_SERVER = "/opt/zookeeper/apache-zookeeper-3.7.1-bin/bin/zkServer.sh";
const SILENT = { say: () => undefined };
const LOST = ["zk-new2", "zk-new3"];

const reports = mkdtempSync(join(tmpdir(), "advice-"));

let scene: Scene;
/** The paths of all acknowledged writes, except for writes whose loss a test has accepted. */
const acknowledged: string[] = [];

beforeAll(async () => {
  scene = await Scene.open("zookeeper", { strategy: "snapshot" });
  acknowledged.push(...(await write(scene.lab.inventory.old, "/before", 10)));
});
afterAll(() => scene?.close());
afterAll(() => rmSync(reports, { recursive: true }));

const args = (change: object = {}) => scene.args((input) => Object.assign(input, change));

/**
 * Runs `pulumi up` with the advised arguments. The preview and the run must succeed, and no write may be missing.
 * @param servers the connect string to read from; by default all servers of the active side
 */
async function follow(advised: MigrationArgs, servers?: string): Promise<Told> {
  expect(await previewMigration(advised, SILENT)).not.toHaveProperty("problems");
  const told = await scene.up(advised);
  expect(told).toMatchObject({ failed: "" });
  const tree = await readTree(servers ?? scene.lab.inventory[advised.active === "target" ? "new" : "old"]);
  expect(acknowledged.filter((path) => !(path in tree))).toEqual([]);
  expect(formatStatus()).toBe(WRITES_GO_ON);
  expect(await isAsWanted(advised, SILENT)).toBe(true);
  return told;
}

/** While `act` runs, the start command of that host's server fails. */
async function withoutStart<T>(host: string, script: string, act: () => Promise<T>): Promise<T> {
  await scene.on(host, `cp -p "$1" "$1.good"; sed -i '2i [ "$1" != start ] || exit 1' "$1"`, script);
  return act().finally(() => scene.on(host, 'mv "$1.good" "$1"', script));
}

/** Writes on the given servers as an undeclared client, and returns the created paths. */
async function writeOn(names: readonly string[], parent: string): Promise<string[]> {
  const servers = names.map((name) => scene.lab.host(name).spec);
  await untilQuorum(servers);
  return write(servers.map(({ address }) => `${address}:2181`).join(","), parent, 5);
}

const power = (how: "kill" | "start") => Promise.all(LOST.map((name) => scene.lab.host(name)[how]()));

test("if a target server does not start and a client writes to the others, the same command resumes after the fix", async () => {
  const { undo } = undoGuard.handler;
  jest.spyOn(undoGuard.handler, "undo").mockImplementationOnce(async (context) => {
    acknowledged.push(...(await writeOn(["zk-new1", "zk-new2"], "/early")));
    return undo?.(context);
  });

  const { failed } = await withoutStart("zk-new3", NEW_SERVER, () => scene.up(args()));

  expect(failed).toMatch(/zk-new3.*create \/early.*nothing is undone.*run the same command again/s);
  await follow(args());
});

test("if a source server does not start and a client writes to the others, acceptDataLoss discards only those writes", async () => {
  await withoutStart("zk-old3", OLD_SERVER, async () => {
    const stopped = await scene.up(args({ active: "source" }));
    expect(stopped.failed).toContain("pulumi up with active: target makes the target serve again");
    await writeOn(["zk-old1", "zk-old2"], "/stray");

    const kept = await scene.up(args());
    expect(kept.failed).toMatch(/nothing is undone.*set acceptDataLoss: true and active: target/s);
    expect(formatStatus()).toContain("Continue to source: pulumi config set active source && pulumi up");

    await follow(args({ acceptDataLoss: true }));
  });
  await scene.on("zk-old1", `grep -rq /stray/n4 ${ZK_DATA_LOG_DIR}/version-2.aside-*`);
});

test("if destroy is refused until an argument is changed, up with active: source applies the new argument", async () => {
  // Pulumi's engine passes the properties as plain JSON.
  const destroy = (change: object) => {
    const stored = JSON.stringify(scene.arguments((input) => Object.assign(input, { reports }, change)));
    return tell(() => zkDataMigration.delete("", JSON.parse(stored) as Record<string, unknown>));
  };
  await withZooKeeper(scene.lab.inventory.new, async (client) => {
    await client.create("/foreign", "");
    acknowledged.push("/foreign");
    expect((await destroy({})).failed).toMatch(
      /acceptForeignClients.*set it and active: source, run pulumi up, and then pulumi destroy/s,
    );

    const changed = { acceptForeignClients: true, active: "source" };
    await follow(args(changed));
    expect(await destroy(changed)).toMatchObject({ failed: "" });
  });
});

test("if most target hosts die after a live cutover, acceptDataLoss lets the source serve again", async () => {
  const live = (change = {}) => args({ strategy: "live", ...change });
  expect((await scene.up(live(), diesAt(after("open")))).failed).toContain("dies here");
  await power("kill");

  const { failed } = await scene.up(live({ active: "source" }));

  expect(failed).toMatch(/too few servers.*set acceptDataLoss: true and active: source/s);
  await follow(live({ active: "source", acceptDataLoss: true }));
  await power("start");
  await follow(live({ active: "source" }));
});

test("if most target hosts lose power after a client's write, the same command keeps the write once they are back", async () => {
  const { failed } = await betweenSteps(
    (onStep) => scene.up(args(), onStep),
    after("zk.awaitQuorum"),
    async () => {
      acknowledged.push(...(await write(scene.lab.inventory.new, "/unseen", 5)));
      await power("kill");
    },
  );

  expect(failed).toMatch(/Undoing it failed too.*Bring the hosts back, and run the same command again/s);
  await power("start");
  await follow(args());
});

test("if a rollback has to start over while a host is down, it keeps a client's writes once the host is back", async () => {
  const back = args({ active: "source" });
  expect((await scene.up(back, diesAt(after("zk.awaitQuorum")))).failed).toContain("dies here");
  acknowledged.push(...(await write(scene.lab.inventory.old, "/meanwhile", 5)));
  await scene.lab.host("zk-new2").kill();
  await scene.on("zk-old2", `${OLD_SERVER} stop`);

  expect((await scene.up(back)).failed).toContain("cannot reach zk-new2. Bring the host back");

  await scene.lab.host("zk-new2").start();
  await follow(back);
});

test("if no source server starts during an undo, the same command finishes once the source is started by hand", async () => {
  const back = args({ active: "source" });
  const { oldEnsemble } = scene.lab;
  expect((await scene.up(args(), diesAt(after("zk.awaitQuorum")))).failed).toContain("dies here");

  const { failed } = await withoutStart("zk-old1", OLD_SERVER, () =>
    withoutStart("zk-old2", OLD_SERVER, () => withoutStart("zk-old3", OLD_SERVER, () => scene.up(back))),
  );

  expect(failed).toContain("this may be the only copy. Start that ensemble, and run the same command again");
  await Promise.all(oldEnsemble.map(({ name }) => scene.on(name, `${OLD_SERVER} start`)));
  await untilQuorum(oldEnsemble);
  expect((await follow(back)).said).toContain("zk-new1  restore version-2");
});

test("if a target server is started during an undo, the same command restores its data once it is stopped", async () => {
  const back = args({ active: "source" });
  expect((await scene.up(args(), diesAt(after("zk.awaitQuorum")))).failed).toContain("dies here");
  const { undo } = backUpData.handler;
  const meddling = jest.spyOn(backUpData.handler, "undo").mockImplementation(async (context) => {
    if (context.step.host === "zk-new1") {
      await scene.startAllTheSame("zk-new1", newServer("start"));
      await untilSays("zk-new1", "not currently serving");
    }
    return undo?.(context);
  });

  const { said } = await scene.up(back).finally(() => meddling.mockRestore());

  expect(said).toMatch(/zk-new1.*a server that runs.*stop it, and run the same command again/s);
  expect(said).not.toContain("zk-new1  restore version-2");
  await scene.on("zk-new1", newServer("stop"));
  await untilSays("zk-new1", "ECONNREFUSED");
  expect((await follow(back)).said).toContain("zk-new1  restore version-2");
});

test("if the source loses its files when it stops, it is not restarted empty, and the move succeeds once they are restored", async () => {
  const live = (active = "target") => args({ strategy: "live", active });
  const { oldEnsemble, inventory } = scene.lab;
  const onOldHosts = (script: string) =>
    Promise.all(
      oldEnsemble.map(({ name }) =>
        scene.on(name, `for dir; do ${script}; done`, ZK_DATA_DIR, ZK_DATA_LOG_DIR),
      ),
    );
  acknowledged.push(...(await write(inventory.old, "/vanishing", 5)));

  const { failed } = await betweenSteps(
    (onStep) => scene.up(live(), onStep),
    LEADER_STOPPED,
    () => onOldHosts('mv "$dir/version-2" "$dir/lost" && mkdir "$dir/version-2"'),
  );

  expect(failed).toMatch(/The source has lost data.*most recent copy is in .* on zk-new1, zk-new2, zk-new3/s);
  expect(failed).not.toContain("serves again");
  for (const { name } of oldEnsemble) await untilSays(name, "ECONNREFUSED");
  await onOldHosts('rmdir "$dir/version-2" && mv "$dir/lost" "$dir/version-2"');
  await follow(live());
  await follow(live("source"));
});

test("if a firewall keeps clients from the target, up fails and status is critical until the port is open", async () => {
  const live = (active = "target") => args({ strategy: "live", active });
  const onNewHosts = (script: string) =>
    Promise.all(scene.newEnsemble.map(({ name }) => scene.on(name, script)));
  const rule = "iifname != lo tcp dport 2181 reject with tcp reset";
  await onNewHosts(`nft "table ip other { chain in { type filter hook input priority 0; ${rule}; }; }"`);

  const { failed } = await scene.up(live());

  expect(failed).toMatch(/0 of 3 voters open to clients.*outcome-not-verified/s);
  expect(formatStatus()).toContain("WRITES ARE PAUSED");
  expect(await observeStatus(live())).toMatchObject({ level: "critical" });
  await onNewHosts("nft delete table ip other");
  await follow(live());
  await follow(live("source"));
});

test("if a source host is lost while it replicates, the rollback waits until it is off, and its server rejoins later", async () => {
  const NAME = "zk-old2";
  const host = scene.lab.host(NAME);
  const live = (active: string) => args({ strategy: "live", active });
  await follow(live("target"));
  acknowledged.push(...(await write(scene.lab.inventory.new, "/before-the-loss", 5)));
  const rollBack = (onStep?: OnStep) => scene.up(live("source"), onStep);
  const lost = await betweenSteps(rollBack, after("zk.awaitQuorum"), () => cutOffFromOperator(scene, NAME));
  expect(lost.failed).toContain(NAME);
  acknowledged.push(...(await write(scene.lab.inventory.new, "/after-the-loss", 5)));

  expect((await rollBack()).failed).toContain("[stray-server-may-lead]");

  await reconnectToOperator(scene, NAME);
  await host.kill();
  const rolledBack = await rollBack();
  expect(rolledBack.failed).toBe("");
  expect(rolledBack.said).toContain(`${NAME}: deferred`);

  await host.start();
  expect(await isAsWanted(live("source"), SILENT)).toBe(false);
  await follow(live("source"), connectString([host.spec]));
  await untilQuorum(scene.lab.oldEnsemble);
});

describe("a target host that is unreachable at a live cutover is opened to clients by the next up", () => {
  const NAME = "zk-new3";
  const live = (active = "target") => args({ strategy: "live", active });

  async function migrateWith(fault: () => Promise<unknown>): Promise<void> {
    const up = (onStep: OnStep) => scene.up(live(), onStep);
    const told = await betweenSteps(up, after("zk.cutover"), fault);

    expect(told.failed).toBe("");
    expect(told.said).toContain(`${NAME}  deferred "open client port`);
  }

  async function completeDeferredSteps(parent: string): Promise<void> {
    const alone = connectString([scene.lab.host(NAME).spec]);
    expect(JSON.stringify((await observeStatus(live())).findings)).toContain("deferred");
    expect(await isAsWanted(live(), SILENT)).toBe(false);

    expect(await scene.up(live())).toMatchObject({ failed: "" });

    await untilQuorum(scene.newEnsemble);
    acknowledged.push(...(await write(alone, parent, 5)));
    await follow(live(), alone);
    expect(await observeStatus(live())).toMatchObject({ level: "ok" });
  }

  test("after the host was cut off from the operator", async () => {
    await migrateWith(() => cutOffFromOperator(scene, NAME));
    await reconnectToOperator(scene, NAME);
    await scene.on(NAME, "flock --wait 60 /var/lib/pulumi-zookeeper/lock true");

    await completeDeferredSteps("/unanswered");
    await follow(live("source"));
  });

  test("after the host lost power", async () => {
    const host = scene.lab.host(NAME);
    await migrateWith(() => host.kill());
    await host.start();

    await completeDeferredSteps("/unreached");
  });
});

test("if a rollback cannot start over because a host stays down, active: target lets the other two serve again", async () => {
  const back = args({ active: "source" });
  expect((await scene.up(back, diesAt(after("zk.awaitQuorum")))).failed).toContain("dies here");
  await scene.lab.host("zk-new2").kill();
  await scene.on("zk-old2", `${OLD_SERVER} stop`);

  expect((await scene.up(back)).failed).toMatch(
    /cannot reach zk-new2.*pulumi up with the other side active/s,
  );

  await follow(args(), connectString(scene.newEnsemble.filter(({ name }) => name !== "zk-new2")));
});

function newServer(verb: "start" | "stop"): string {
  return `${serviceCommand(scene.target(), verb)} 2>&1`;
}

/** Waits until the server's reply to `srvr`, or the connection error, contains `words`. */
function untilSays(name: string, words: string): Promise<void> {
  return until(`${name}: ${words}`, async () => {
    const answer = await modeOf(scene.lab.host(name).spec);
    return answer.includes(words) ? undefined : answer;
  });
}
