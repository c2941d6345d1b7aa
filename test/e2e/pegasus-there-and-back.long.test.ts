/**
 * A Pegasus cluster moves forward, back by `active: source`, forward again and back by `destroy`, by both methods.
 *
 * After each move, every meta server has loaded the list of the right ensemble, and one of them leads. The level, the
 * nodes, and the tables with their partitions and envs are as before. Every partition has all of its replicas, and no
 * replica server was restarted. A table that was created on the new side is still there after rolling back.
 *
 * Clients read and write every partition all the time. With `copy` they notice nothing. With `recover` they wait for
 * the leases and for the replica servers, but lose nothing. `npm run bench -- pegasus` measures how long they wait.
 *
 * The user's own `hosts_list` goes by names, and leaves out a server. Each rollback restores it. The tests share one lab.
 */
import type { MigrationArgs } from "../../core/migration/state/args";
import { PegasusClients } from "../lab/pegasus/clients";
import { PEGASUS_CONFIG } from "../lab/pegasus-hosts";
import { until } from "../lab/wait";
import { ask, PegasusScene, readStoppedMs, type ClusterLook } from "./direct/pegasus";

const USERS_LIST = "zk-old2:2181, zk-old1:2181";

let pegasus: PegasusScene;
beforeAll(async () => {
  pegasus = await PegasusScene.open();
  for (const { name } of pegasus.metas) await setHostsList(name, USERS_LIST);
  expect(await pegasus.observe()).toMatchObject({
    tables: [
      "1 stat AVAILABLE 4/3 {}",
      "2 temp AVAILABLE 8/3 {}",
      '3 t1 AVAILABLE 4/3 {"rocksdb.usage_scenario":"normal"}',
    ],
    nodes: ["pg-rep1:34801 ALIVE", "pg-rep2:34801 ALIVE", "pg-rep3:34801 ALIVE"],
    level: "steady",
  });
});
afterAll(() => pegasus?.close());

// With 16 s, replica servers serve without a meta server for as long as real ones with the default leases were
// seen to: 12 s. A recovery would have to wait longer than that.
test.each([
  ["copy", 16, expectNothingFailed],
  ["recover", 3, expectNothingLost],
] as const)(
  "method %s: there and back, twice, and a mistake in the new list is put right",
  async (method, lease, felt) => {
    await pegasus.setLease(lease);
    const args = pegasus.args(method);
    const before = await pegasus.observe();
    const originals = await pegasus.configs();
    await expectBack(before, originals);

    await felt(() => up(args));
    await pegasus.expectOn("new", before);

    const table = `made_after_${method}`;
    expect(await pegasus.shell(`create ${table} -p 4 -e region=eu`)).toContain(
      `create app "${table}" succeed`,
    );
    const withMore = await pegasus.observe();
    expect(withMore.tables).toEqual([
      ...before.tables,
      `${before.tables.length + 1} ${table} AVAILABLE 4/3 {"region":"eu"}`,
    ]);

    await felt(() => up({ ...args, active: "source" }));
    await expectBack(withMore, originals);

    await up(args);
    await pegasus.expectOn("new", withMore);

    const moved = await pegasus.configs();
    await setHostsList("pg-meta1", "10.9.9.9:2181");
    expect(await up(args)).toContain(`pg-meta1:${PEGASUS_CONFIG} was changed`);
    expect(await pegasus.configs()).toEqual(moved);
    await pegasus.expectOn("new", withMore);

    expect((await pegasus.scene.destroy(args)).failed).toBe("");
    await expectBack(withMore, originals);
  },
);

test("there by copy, back by recovery, there by copy again: the metas' lock has counted on meanwhile", async () => {
  const before = await pegasus.observe();
  const originals = await pegasus.configs();
  await up(pegasus.args("copy"));
  await up({ ...pegasus.args("recover"), active: "source" });
  await expectBack(before, originals);
  await up(pegasus.args("copy"));
  await pegasus.expectOn("new", before);
});

test("no move has requested /meta/* from a meta server that was starting, which would have crashed it", async () => {
  expect(await pegasus.printed()).not.toContain(CRASH);
  const { backup } = await pegasus.leader();
  await pegasus.service(backup, "stop");
  await pegasus.service(backup, "start");
  const address = pegasus.metas.find(({ name }) => name === backup)?.address ?? "";
  await until("the meta that was asked too early to end", async () => {
    await ask(address, "/meta/cluster").catch(() => "nobody listens yet, or it has ended");
    return (await pegasus.printed()).includes(CRASH) ? undefined : "it has not";
  });
});

/** Expects this cluster on the old ensemble, with the user's own list and files. */
async function expectBack(observe: ClusterLook, originals: readonly string[]): Promise<void> {
  expect(await pegasus.observe()).toEqual(observe);
  expect(await pegasus.hostsLists()).toEqual([USERS_LIST, USERS_LIST]);
  expect(await pegasus.configs()).toEqual(originals);
}

const CRASH = "got signal id: 11";

function setHostsList(meta: string, list: string): Promise<string> {
  return pegasus.scene.on(meta, `sed -i "s/^\\( *hosts_list *=\\).*/\\1 $1/" ${PEGASUS_CONFIG}`, list);
}

async function up(args: MigrationArgs): Promise<string> {
  const { said, failed } = await pegasus.scene.up(args);
  expect(failed).toBe("");
  return said;
}

async function expectNothingFailed(move: () => Promise<string>): Promise<void> {
  const { failed, lost } = await PegasusClients.during(pegasus.metas, move);
  expect({ failed, lost }).toEqual({ failed: [], lost: [] });
}

async function expectNothingLost(move: () => Promise<string>): Promise<void> {
  const { lost, stoppedMs, value: said } = await PegasusClients.during(pegasus.metas, move);
  expect(lost).toEqual([]);
  expect(stoppedMs).toBeGreaterThan(0);
  expect(readStoppedMs(said)).toBeGreaterThan(0);
}
