/**
 * With both methods, a Pegasus cluster migrates, rolls back with `active: source`, migrates again, and rolls back with
 * `destroy`.
 *
 * After each move, every meta server must have loaded the right `hosts_list`, and one must lead. The meta level, the
 * nodes, and the tables with their partitions and envs must be unchanged. Every partition must have all its replicas,
 * and no replica server may have restarted. A table that was created on the target must survive the rollback.
 *
 * Clients read and write every partition throughout. With `copy` they notice nothing. With `recover` they wait for the
 * leases and the replica servers, but lose nothing. `npm run bench -- pegasus` measures that wait.
 *
 * The user's original `hosts_list` uses host names and omits a server, and each rollback must restore it. The tests
 * share one lab.
 */
import type { MigrationArgs } from "../../../core/migration/state/args";
import { PegasusClients } from "../../lab/pegasus/clients";
import { PEGASUS_CONFIG } from "../../lab/pegasus-hosts";
import { pollUntil } from "../../lab/wait";
import {
  httpGetFromMetaServer,
  PegasusScene,
  parseOutageMs,
  type PegasusClusterState,
} from "../direct/pegasus";

const ORIGINAL_HOSTS_LIST = "zk-old2:2181, zk-old1:2181";

let pegasus: PegasusScene;
beforeAll(async () => {
  pegasus = await PegasusScene.open();
  for (const { name } of pegasus.metas) await setMetaHostsList(name, ORIGINAL_HOSTS_LIST);
  expect(await pegasus.readStateOnceHealthy()).toMatchObject({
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

// The number is the replica servers' lease in seconds. With 16, the fake servers keep serving for 12 s without a meta
// server, like real servers with default settings. `recover` uses a short lease, because it waits for the lease to
// expire.
test.each([
  ["copy", 16, expectNoClientFailuresDuringMove],
  ["recover", 3, expectOutageWithoutLostWrites],
] as const)(
  "method %s migrates and rolls back twice, and corrects a hosts_list that has drifted",
  async (method, lease, expectClientImpact) => {
    await pegasus.setLeaseAndRestart(lease);
    const args = pegasus.buildArgs(method);
    const before = await pegasus.readStateOnceHealthy();
    const originals = await pegasus.hashMetaConfigs();
    await expectRolledBack(before, originals);

    await expectClientImpact(() => expectUpSucceeds(args));
    await pegasus.expectHealthyOnEnsemble("new", before);

    const table = `made_after_${method}`;
    expect(await pegasus.runPegasusShell(`create ${table} -p 4 -e region=eu`)).toContain(
      `create app "${table}" succeed`,
    );
    const withMore = await pegasus.readStateOnceHealthy();
    expect(withMore.tables).toEqual([
      ...before.tables,
      `${before.tables.length + 1} ${table} AVAILABLE 4/3 {"region":"eu"}`,
    ]);

    await expectClientImpact(() => expectUpSucceeds({ ...args, active: "source" }));
    await expectRolledBack(withMore, originals);

    await expectUpSucceeds(args);
    await pegasus.expectHealthyOnEnsemble("new", withMore);

    const moved = await pegasus.hashMetaConfigs();
    await setMetaHostsList("pg-meta1", "10.9.9.9:2181");
    expect(await expectUpSucceeds(args)).toContain(`pg-meta1:${PEGASUS_CONFIG} was changed`);
    expect(await pegasus.hashMetaConfigs()).toEqual(moved);
    await pegasus.expectHealthyOnEnsemble("new", withMore);

    expect((await pegasus.scene.destroy(args)).failed).toBe("");
    await expectRolledBack(withMore, originals);
  },
);

test("a copy succeeds after a rollback by recovery has advanced the sequence counter of the metas' lock", async () => {
  const before = await pegasus.readStateOnceHealthy();
  const originals = await pegasus.hashMetaConfigs();
  await expectUpSucceeds(pegasus.buildArgs("copy"));
  await expectUpSucceeds({ ...pegasus.buildArgs("recover"), active: "source" });
  await expectRolledBack(before, originals);
  await expectUpSucceeds(pegasus.buildArgs("copy"));
  await pegasus.expectHealthyOnEnsemble("new", before);
});

test("no move has requested /meta/* from a meta server that was starting, which would have crashed it", async () => {
  expect(await pegasus.readMetaOutput()).not.toContain(CRASH_MESSAGE);
  const { backup } = await pegasus.findMetaRoles();
  await pegasus.startOrStopServer(backup, "stop");
  await pegasus.startOrStopServer(backup, "start");
  const address = pegasus.metas.find(({ name }) => name === backup)?.address ?? "";
  await pollUntil("the meta that was asked too early to end", async () => {
    await httpGetFromMetaServer(address, "/meta/cluster").catch(() => "nobody listens yet, or it has ended");
    return (await pegasus.readMetaOutput()).includes(CRASH_MESSAGE) ? undefined : "it has not";
  });
});

/** Expects the given cluster state on the source, with the user's original `hosts_list` and files. */
async function expectRolledBack(
  expectedState: PegasusClusterState,
  originals: readonly string[],
): Promise<void> {
  expect(await pegasus.readStateOnceHealthy()).toEqual(expectedState);
  expect(await pegasus.readLoadedHostsLists()).toEqual([ORIGINAL_HOSTS_LIST, ORIGINAL_HOSTS_LIST]);
  expect(await pegasus.hashMetaConfigs()).toEqual(originals);
}

const CRASH_MESSAGE = "got signal id: 11";

function setMetaHostsList(meta: string, list: string): Promise<string> {
  return pegasus.scene.runOnHost(meta, `sed -i "s/^\\( *hosts_list *=\\).*/\\1 $1/" ${PEGASUS_CONFIG}`, list);
}

async function expectUpSucceeds(args: MigrationArgs): Promise<string> {
  const { output, failed } = await pegasus.scene.up(args);
  expect(failed).toBe("");
  return output;
}

async function expectNoClientFailuresDuringMove(move: () => Promise<string>): Promise<void> {
  const { failed, lost } = await PegasusClients.measureClientImpact(pegasus.metas, move);
  expect({ failed, lost }).toEqual({ failed: [], lost: [] });
}

async function expectOutageWithoutLostWrites(move: () => Promise<string>): Promise<void> {
  const { lost, stoppedMs, value: output } = await PegasusClients.measureClientImpact(pegasus.metas, move);
  expect(lost).toEqual([]);
  expect(stoppedMs).toBeGreaterThan(0);
  expect(parseOutageMs(output)).toBeGreaterThan(0);
}
