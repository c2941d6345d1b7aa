/** What clients do around a restart on older data. */
import { createDirectDialler } from "../../../core/host/direct";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { queryClickHouse } from "../../lab/clickhouse";
import { ZK_CLIENT_PORT, type HostSpec } from "../../lab/layout";

/** The rows that ClickHouse has acknowledged for `lab.events`. Each is a part of its own, until it is merged. */
export class InsertedRows {
  private count = 0;

  constructor(private readonly listReplicas: () => readonly HostSpec[]) {}

  /** Merges the rows, because ClickHouse on older metadata drops the inserts whose blocks a merged part covers. */
  async insertAndMerge(rows: number): Promise<void> {
    const [first] = this.listReplicas();
    await this.insert(first!, rows);
    await queryClickHouse(first!, "OPTIMIZE TABLE lab.events FINAL SETTINGS alter_sync = 2");
  }

  /** Leaves each replica with rows that no other has. It fetches again once its table has been detached. */
  async insertUnreplicated(rows: number): Promise<void> {
    for (const host of this.listReplicas()) await queryClickHouse(host, "SYSTEM STOP FETCHES lab.events");
    for (const host of this.listReplicas()) await this.insert(host, rows);
  }

  async expectOnEveryReplica(): Promise<void> {
    for (const host of this.listReplicas()) {
      await queryClickHouse(host, "SYSTEM SYNC REPLICA lab.events");
      const counts = await queryClickHouse(host, "SELECT count(), uniqExact(id) FROM lab.events");
      expect(counts).toBe(`${this.count}\t${this.count}`);
    }
  }

  private async insert(host: HostSpec, rows: number): Promise<void> {
    for (const end = this.count + rows; this.count < end; this.count++)
      await queryClickHouse(host, `INSERT INTO lab.events (id) VALUES (${this.count})`);
  }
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
