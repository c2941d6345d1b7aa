/**
 * Two shards of two ClickHouse replicas. In a migration under load, one replica is down beforehand, and another loses power
 * during the repointing. Then, while the writers are paused, a host freezes in the rollback, and disks turn read-only in a
 * second migration. Each test continues from the state that the previous test left.
 */
import { dirname } from "node:path";
import {
  METRIKA_XML,
  queryClickHouse,
  queryConnectedZooKeeper,
  waitForWritableTables,
} from "../../lab/clickhouse";
import { ZK_CLIENT_PORT, type HostSpec } from "../../lab/layout";
import type { Load } from "../../lab/load/process";
import { pollUntil } from "../../lab/wait";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const MIGRATION_TIMEOUT_MS = 400_000;
/** SSH alone needs 40 s to give up a frozen host. The rest of this limit is for a loaded machine. */
const MAX_PAUSE_SECONDS = 25;
const CONFIG_DIR = dirname(METRIKA_XML);

/** The writers' commands leave these files on ck1. The pause lasts until the test has caused its fault. */
const PAUSED = "/var/tmp/paused";
const FAULT_BEGUN = "/var/tmp/fault-begun";
const RESUMED = "/var/tmp/resumed";
const WRITERS = {
  pause: [{ run: `touch ${PAUSED}; until [ -e ${FAULT_BEGUN} ]; do sleep 0.1; done`, on: "ck1" }],
  resume: [{ run: `date +%s >>${RESUMED}`, on: "ck1" }],
};

const stage = useStage({ hostCounts: { clickhouse: 4 } });
let load: Load;

const configure = (settings: object = {}) =>
  stage.configure((config) => Object.assign(config, settings), { rehearses: false });

const selectReplicas = (...names: string[]) => stage.clickhouse.filter(({ name }) => names.includes(name));

const runOn = (name: string, script: string) => stage.lab.host(name).exec(["sh", "-c", script]);
/** Signals every process of the host except PID 1 and this shell. `kill` may fail for a process that has exited since `ps`. */
const signalPrograms = (name: string, signal: "STOP" | "CONT") =>
  runOn(
    name,
    `for pid in $(ps -eo pid=); do [ $pid = 1 ] || [ $pid = $$ ] || kill -${signal} $pid; done; true`,
  );
const readNumbers = (path: string) =>
  String(stage.lab.host("ck1").readFile(path)).trim().split("\n").map(Number);

async function expectConnectedTo(side: "old" | "new", replicas: readonly HostSpec[]): Promise<void> {
  const servers = stage[side].map(({ address }) => `${address}:${ZK_CLIENT_PORT}`);
  for (const replica of replicas) expect(servers).toContain(await queryConnectedZooKeeper(replica));
}

async function expectEveryRowInItsShard(side: "old" | "new"): Promise<void> {
  const { rows, missing } = await load.verify(stage.lab.inventory, stage.lab.inventory[side]);
  expect(missing).toEqual([]);
  expect(rows).toBeGreaterThan(0);
}

/**
 * Cuts a replica's power while its peer is not fetching a part from it. ClickHouse 25.8.2 aborts if the last chunk of a fetch
 * never arrives (fixed by ClickHouse's pull request 88668). Both replicas take inserts meanwhile.
 */
async function powerOffBetweenFetches(name: string, { peer }: { readonly peer: string }): Promise<void> {
  const queryPeer = (sql: string) => queryClickHouse(selectReplicas(peer)[0]!, sql);
  await queryPeer("SYSTEM STOP FETCHES");
  await pollUntil(`${peer}: the running fetches end`, async () => {
    const running = await queryPeer(
      "SELECT count() FROM system.replication_queue WHERE is_currently_executing",
    );
    return running === "0" ? undefined : `${running} tasks are running`;
  });
  await stage.lab.host(name).kill();
  await queryPeer("SYSTEM START FETCHES");
}

/** ck3 is in the first wave, and its peer ck4 in the second. */
async function powerOffCk4DuringFirstWave(): Promise<void> {
  const grep = `grep -F '<host>${stage.new[0]!.address}</host>' ${METRIKA_XML} || true`;
  const observeEdit = async () =>
    (await stage.lab.host("ck3").exec(["sh", "-c", grep])).stdout === "" ? "not edited" : undefined;
  await pollUntil("the repointing of ck3", observeEdit, MIGRATION_TIMEOUT_MS);
  await powerOffBetweenFetches("ck4", { peer: "ck3" });
}

/** @returns the output of `pulumi up` */
async function moveWithFaultInPause(active: string, beginFault: () => Promise<unknown>): Promise<string> {
  await runOn("ck1", `rm -f ${PAUSED} ${FAULT_BEGUN} ${RESUMED}`);
  stage.configure(
    (config) => {
      config["active"] = active;
      (config["consumers"] as { clickhouse: { writers: object } }).clickhouse.writers = WRITERS;
    },
    { rehearses: false },
  );
  const up = stage.pulumi.up();
  const observePause = async () => (stage.lab.host("ck1").readFile(PAUSED) ? undefined : "not paused");
  await Promise.race([pollUntil("the pause", observePause, MIGRATION_TIMEOUT_MS), up.then(expectSuccess)]);
  await beginFault();
  await runOn("ck1", `date +%s >${FAULT_BEGUN}`);
  const output = expectSuccess(await up);

  const resumptions = readNumbers(RESUMED);
  expect(resumptions).toHaveLength(1);
  expect(resumptions[0]! - readNumbers(FAULT_BEGUN)[0]!).toBeLessThan(MAX_PAUSE_SECONDS);
  return output;
}

test("the migration defers a replica that is down, and another that dies during the repointing", async () => {
  load = await stage.startLoad({ znodes: 0 });
  await powerOffBetweenFetches("ck2", { peer: "ck1" });
  configure();
  expect(expectSuccess(await stage.pulumi.preview())).toMatch(/ck2: unreachable,\s+and\s+deferred/);

  const migration = stage.pulumi.up();
  await Promise.race([powerOffCk4DuringFirstWave(), migration.then(expectSuccess)]);
  expectSuccess(await migration);

  await expectConnectedTo("new", selectReplicas("ck1", "ck3"));
  const { stdout } = await stage.runCli("status");
  expect(stdout).toMatch(/ck2: deferred while it was down/);
  expect(stdout).toMatch(/ck4: deferred while it was down/);
});

test("finalizing waits for them, and the next up repoints them once they are back", async () => {
  await Promise.all(["ck2", "ck4"].map((name) => stage.lab.host(name).start()));
  await waitForWritableTables(stage.clickhouse);
  configure({ finalized: true });
  expect(expectRefusal(await stage.pulumi.preview())).toContain("[finalize-with-deferred-host]");

  configure();
  expectSuccess(await stage.pulumi.up());

  await expectConnectedTo("new", stage.clickhouse);
  expect((await stage.runCli("status")).stdout).not.toContain("deferred");
  await load.waitForWrites();
  await expectEveryRowInItsShard("new");
});

test("a rollback does not wait for a host that freezes, and the next up repoints it once it runs again", async () => {
  // The load would compete with the pause that is measured.
  await load.sendCommand("pause");
  const output = await moveWithFaultInPause("source", () => signalPrograms("ck4", "STOP"));
  expect(output).toMatch(/ck4:\s+deferred/);
  await expectConnectedTo("old", selectReplicas("ck1", "ck2", "ck3"));

  await signalPrograms("ck4", "CONT");
  await waitForWritableTables(stage.clickhouse);
  expectSuccess(await stage.pulumi.up());
  await expectConnectedTo("old", stage.clickhouse);
  await expectEveryRowInItsShard("old");
});

test("a migration defers the replicas whose disks turn read-only, and the next up repoints them once that is fixed", async () => {
  const output = await moveWithFaultInPause("target", () =>
    Promise.all([
      // On ck2 the file is a mount point, and so is written in place.
      runOn("ck2", `mount -o remount,bind,ro ${METRIKA_XML}`),
      runOn("ck3", `mount --bind ${CONFIG_DIR} ${CONFIG_DIR} && mount -o remount,bind,ro ${CONFIG_DIR}`),
    ]),
  );
  expect(output).toMatch(/ck2 cannot be repointed.*Read-only file system/);
  expect(output).toMatch(/ck3 cannot be repointed.*Read-only file system/);
  await expectConnectedTo("new", selectReplicas("ck1", "ck4"));
  await waitForWritableTables(stage.clickhouse);

  await runOn("ck2", `mount -o remount,bind,rw ${METRIKA_XML}`);
  await runOn("ck3", `umount ${CONFIG_DIR}`);
  expectSuccess(await stage.pulumi.up());
  await expectConnectedTo("new", stage.clickhouse);
});
