/** What an operator and a client do around a restart on older data. The statements are those of docs/guides/backup.md. */
import { createDirectDialler } from "../../../core/host/direct";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { queryClickHouse, waitForWritableTables } from "../../lab/clickhouse";
import { ZK_CLIENT_PORT, type HostSpec } from "../../lab/layout";

/** @returns a function that rebuilds the tables' metadata, once ZooKeeper has restarted */
export async function detachReplicatedTables(hosts: readonly HostSpec[]): Promise<() => Promise<void>> {
  const list = "SELECT database || '.' || table, zookeeper_path, replica_name FROM system.replicas";
  const replicas: { host: HostSpec; table: string; path: string; name: string }[] = [];
  for (const host of hosts)
    for (const row of (await queryClickHouse(host, list)).split("\n")) {
      const [table = "", path = "", name = ""] = row.split("\t");
      replicas.push({ host, table, path, name });
    }
  await Promise.all(
    replicas.map(({ host, table }) => queryClickHouse(host, `DETACH TABLE ${table} PERMANENTLY`, 120_000)),
  );
  return async () => {
    for (const { host, path, name } of replicas)
      await queryClickHouse(host, `SYSTEM DROP REPLICA '${name}' FROM ZKPATH '${path}'`);
    for (const { host, table } of replicas) {
      await queryClickHouse(host, `ATTACH TABLE ${table}`);
      await queryClickHouse(host, `SYSTEM RESTORE REPLICA ${table}`);
    }
    await waitForWritableTables(hosts);
  };
}

/**
 * Takes a lock in a session that outlasts the test, and disconnects.
 * @returns a function that presents that session and its last zxid to a server
 */
export async function takeLock({ address }: HostSpec, path: string) {
  const dial = (to: string) => ({ host: createDirectDialler(to), port: ZK_CLIENT_PORT });
  const client = await connectZooKeeper(dial(address), { sessionTimeoutMs: 3_600_000 });
  await client.create(path, null, { mode: "ephemeral" });
  const { sessionId, password, lastZxid } = client.session;
  client.session.disconnectKeepingSession();
  return (server: HostSpec) =>
    connectZooKeeper(dial(server.address), { resume: { sessionId, password }, lastZxidSeen: lastZxid });
}
