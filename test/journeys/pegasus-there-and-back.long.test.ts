/**
 * A Pegasus cluster moves forward, back by `active: source`, forward again and back by `destroy`, by both methods.
 *
 * After each move, every meta server has loaded the list of the right ensemble, and one of them leads. The level, the
 * nodes, and the tables with their partitions and envs are as before. Every partition has all of its replicas, and no
 * replica server was restarted. A table that was created on the new side is still there after going back.
 *
 * Clients read and write every partition all the time. With `copy` they notice nothing. With `recover` they wait for
 * the leases and for the replica servers, but lose nothing. `npm run bench -- pegasus` measures how long they wait.
 */
import type { MigrationDesired } from "../../core/run/migration/desired";
import { PegasusClients } from "../../lab/pegasus/clients";
import { PEGASUS_CONFIG } from "../../lab/pegasus-hosts";
import { until } from "../../lab/wait";
import { ask, PegasusScene, readStoppedMs } from "./direct/pegasus";

let pegasus: PegasusScene;
beforeAll(async () => {
  pegasus = await PegasusScene.open();
});
afterAll(() => pegasus?.close());
beforeEach(() => pegasus.reset());

test.each(["copy", "recover"] as const)("method %s: there and back, twice", async (method) => {
  // Replica servers now serve without a meta server for as long as with the default leases. A recovery would have to
  // wait that long.
  if (method === "copy") await pegasus.setLease(16);
  const originals = await pegasus.configs();
  const desired = pegasus.desired(method);
  const before = await pegasus.look();
  expect(before).toMatchObject({
    tables: [
      "1 stat AVAILABLE 4/3 {}",
      "2 temp AVAILABLE 8/3 {}",
      '3 t1 AVAILABLE 4/3 {"rocksdb.usage_scenario":"normal"}',
    ],
    nodes: ["pg-rep1:34801 ALIVE", "pg-rep2:34801 ALIVE", "pg-rep3:34801 ALIVE"],
    level: "steady",
  });

  const felt = { copy: expectNothingFailed, recover: expectNothingLost }[method];
  await felt(() => up(desired));
  await pegasus.expectOn("new", before);

  expect(await pegasus.shell("create made_on_new -p 4 -e region=eu")).toContain(
    'create app "made_on_new" succeed',
  );
  const withMore = await pegasus.look();
  expect(withMore.tables.slice(3)).toEqual(['4 made_on_new AVAILABLE 4/3 {"region":"eu"}']);

  await felt(() => up({ ...desired, active: "source" }));
  await pegasus.expectOn("old", withMore);
  expect(await pegasus.configs()).toEqual(originals);

  await up(desired);
  await pegasus.expectOn("new", withMore);

  expect((await pegasus.scene.destroy(desired)).failed).toBe("");
  await pegasus.expectOn("old", withMore);
  expect(await pegasus.configs()).toEqual(originals);

  // In none of the four moves did we request /meta/* from a meta server that was starting. It would have crashed, as it
  // does now.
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

test("there by copy, back by recovery, there by copy again: the metas' lock has counted on meanwhile", async () => {
  const before = await pegasus.look();
  await up(pegasus.desired("copy"));
  await up({ ...pegasus.desired("recover"), active: "source" });
  await pegasus.expectOn("old", before);
  await up(pegasus.desired("copy"));
  await pegasus.expectOn("new", before);
});

test.each(["copy", "recover"] as const)(
  "method %s: the user's list goes by names, and not by every server; it is put back, also after a mistake in the new list was put right",
  async (method) => {
    const named = "zk-old2:2181, zk-old1:2181";
    for (const { name } of pegasus.metas) {
      await pegasus.service(name, "stop");
      await setHostsList(name, named);
    }
    for (const { name } of pegasus.metas) await pegasus.service(name, "start");
    const originals = await pegasus.configs();
    const before = await pegasus.look();
    expect(await pegasus.hostsLists()).toEqual([named, named]);

    await up(pegasus.desired(method));
    await pegasus.expectOn("new", before);

    const moved = await pegasus.configs();
    await setHostsList("pg-meta1", "10.9.9.9:2181");
    expect(await up(pegasus.desired(method))).toContain(`pg-meta1:${PEGASUS_CONFIG} was changed`);
    expect(await pegasus.configs()).toEqual(moved);
    await pegasus.expectOn("new", before);

    await up({ ...pegasus.desired(method), active: "source" });
    expect(await pegasus.look()).toEqual(before);
    expect(await pegasus.hostsLists()).toEqual([named, named]);
    expect(await pegasus.configs()).toEqual(originals);
  },
);

const CRASH = "got signal id: 11";

function setHostsList(meta: string, list: string): Promise<string> {
  return pegasus.scene.on(meta, `sed -i "s/^\\( *hosts_list *=\\).*/\\1 $1/" ${PEGASUS_CONFIG}`, list);
}

async function up(desired: MigrationDesired): Promise<string> {
  const { said, failed } = await pegasus.scene.up(desired);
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
