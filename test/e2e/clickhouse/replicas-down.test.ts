/**
 * Two shards of two ClickHouse replicas take inserts throughout. One replica is down before the migration, and another loses
 * power during the repointing. Both return, and the move is rolled back.
 */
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

const stage = useStage({ hostCounts: { clickhouse: 4 } });
let load: Load;

const configure = (settings: object = {}) =>
  stage.configure((config) => Object.assign(config, settings), { rehearses: false });

const selectReplicas = (...names: string[]) => stage.clickhouse.filter(({ name }) => names.includes(name));

async function expectConnectedTo(side: "old" | "new", replicas: readonly HostSpec[]): Promise<void> {
  const servers = stage[side].map(({ address }) => `${address}:${ZK_CLIENT_PORT}`);
  for (const replica of replicas) expect(servers).toContain(await queryConnectedZooKeeper(replica));
}

async function expectEveryRowInItsShard(side: "old" | "new"): Promise<void> {
  await load.waitForWrites();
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
  await expectEveryRowInItsShard("new");
});

test("the rollback keeps every acknowledged row", async () => {
  configure({ active: "source" });
  expectSuccess(await stage.pulumi.up());

  await expectConnectedTo("old", stage.clickhouse);
  await expectEveryRowInItsShard("old");
});
