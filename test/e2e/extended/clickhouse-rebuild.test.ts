/** Interrupts the rebuild of a real ClickHouse's table at many points. Only the hosts' files are faked. */
import { rebuildHeldTables } from "../../../core/consumers/clickhouse/older-data/rebuild";
import { setTablesAttached, writeHeldTables } from "../../../core/consumers/clickhouse/older-data/tables";
import type { ClickHouseServer } from "../../../core/consumers/clickhouse/query";
import type { Host } from "../../../core/host/contract";
import { createDirectDialler } from "../../../core/host/direct";
import { queryClickHouse } from "../../lab/clickhouse";
import { bootLab, type Lab } from "../../lab/lab";
import { CLICKHOUSE_HTTP_PORT, type HostSpec } from "../../lab/layout";
import { InsertedRows } from "../harness/older-data";

let lab: Lab;
let servers: ClickHouseServer[];
let remainingRequests = Infinity;
const rows = new InsertedRows(() => lab.clickhouse);
const KILLED = new Error("killed");

beforeAll(async () => {
  lab = await bootLab({ replace: true, znodes: 0 });
  servers = lab.clickhouse.map(createServer);
});
afterAll(() => lab.down());

function createServer({ name, address }: HostSpec): ClickHouseServer {
  const { dial } = createDirectDialler(address);
  let record: Buffer | undefined;
  const unlessKilled = async <T>(act: () => T) => (remainingRequests-- > 0 ? act() : Promise.reject(KILLED));
  const host = {
    name,
    address,
    dial: (port: number) => unlessKilled(() => dial(port)),
    readFile: () => unlessKilled(() => record),
    writeFile: (_path: string, text: string) => unlessKilled(() => (record = Buffer.from(text))),
    exec: () => unlessKilled(() => (record = undefined)),
  };
  return { host: host as unknown as Host, port: CLICKHOUSE_HTTP_PORT, user: "default" };
}

async function holdTable(): Promise<void> {
  for (const [index, server] of servers.entries()) {
    const sql = "SELECT zookeeper_path, replica_name FROM system.replicas WHERE table = 'events'";
    const [path = "", replica = ""] = (await queryClickHouse(lab.clickhouse[index]!, sql)).split("\t");
    const tables = [{ database: "lab", table: "events", root: "", path, replica }];
    await writeHeldTables(server, { tables });
    await setTablesAttached(server, tables, false);
  }
}

async function dropDetachedParts(): Promise<void> {
  for (const host of lab.clickhouse)
    await queryClickHouse(
      host,
      "ALTER TABLE lab.events DROP DETACHED PARTITION ALL SETTINGS allow_drop_detached = 1",
    );
}

const rebuild = () => rebuildHeldTables(servers, () => undefined);

test("after a kill at any point, the repetition keeps every row exactly once", async () => {
  let kills = 0;
  for (let isKilled = true; isKilled; kills++) {
    await rows.insertAndMerge(2);
    await rows.insertUnreplicated(1);
    await holdTable();
    remainingRequests = 4 + 2 * kills;
    isKilled = await rebuild().then(
      () => false,
      (error: unknown) => error === KILLED || Promise.reject(error),
    );
    remainingRequests = Infinity;
    await rebuild();
    await rows.expectOnEveryReplica();
    await dropDetachedParts();
  }
  expect(kills).toBeGreaterThan(20);
});

test("a detached part is never attached in place of an active one of the same name", async () => {
  await rows.insertAndMerge(1);
  const [first, second] = lab.clickhouse as [HostSpec, HostSpec];
  const name = await queryClickHouse(
    first,
    "SELECT name FROM system.parts WHERE active AND table = 'events'",
  );
  const directories = await Promise.all(
    [first, second].map(async (host) => {
      const data = await queryClickHouse(
        host,
        "SELECT data_paths[1] FROM system.tables WHERE name = 'events'",
      );
      return { host: lab.host(host.name), path: `${data}detached/${name}` };
    }),
  );
  for (const { host, path } of directories) await host.exec(["install", "-d", "-o", "clickhouse", path]);
  await holdTable();

  await expect(rebuild()).rejects.toThrow("[clickhouse-part-name-taken]");

  for (const { host, path } of directories) await host.exec(["rmdir", path]);
  await rebuild();
  await rows.expectOnEveryReplica();
});
