/**
 * The clients of the live benchmarks, each in a process of its own.
 *
 * These clients reconnect without delay. ZooKeeper's own libraries sleep between attempts, for up to a third of the
 * session timeout, and the benchmark would measure that sleep instead of the outage.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { MigrationError } from "../../core/engine/errors";
import { createDirectDialler } from "../../core/host/direct";
import type { ConnectOptions, ZooKeeperClient } from "../../core/zookeeper/protocol/client";
import { connectZooKeeper } from "../../core/zookeeper/protocol/client/connect";
import { Code, KeeperError, SessionExpired } from "../../core/zookeeper/protocol/client/errors";
import { ZK_CLIENT_PORT, type HostSpec } from "../lab/layout";

interface Report {
  readonly acknowledged: number;
  /** The longest time between two acknowledged writes. */
  readonly longestGapMs: number;
  /** When that gap ended, in milliseconds since the epoch. */
  readonly resumedAt: number;
}

/** The kinds of client. Each exits with an error if it loses an acknowledged write or its session. */
const CLIENTS = { steady: writeSteadily, flood: writeAtMaxRate, registry: registerAndLeave };

/**
 * Forks a client and resolves once it has begun to write.
 * @returns a function that stops the client and returns its report
 */
export async function startClient(
  kind: keyof typeof CLIENTS,
  servers: readonly HostSpec[],
): Promise<() => Promise<Report>> {
  const child = fork(__filename, [kind, ...servers.map(({ address }) => address)], {
    execArgv: ["--import", "tsx"],
  });
  const failed = once(child, "exit").then(() => {
    throw new MigrationError("bench-client-failed", "A client has lost a write or its session. See above.");
  });
  failed.catch(() => undefined);
  const receiveMessage = async () => (await Promise.race([once(child, "message"), failed]))[0] as Report;
  await receiveMessage();
  return () => {
    child.send("end");
    return receiveMessage().finally(() => child.kill());
  };
}

let isStopping = false;
const connect = (address: string, options?: ConnectOptions) =>
  connectZooKeeper(
    { host: createDirectDialler(address), port: ZK_CLIENT_PORT },
    { sessionTimeoutMs: 30_000, ...options },
  );

/** Creates znodes one at a time, in a single session. */
async function writeSteadily(addresses: readonly string[]): Promise<Report> {
  let client = await connect(addresses[0] ?? "");
  const parent = await client.create("/steady-", null, { mode: "persistentSequential" });
  process.send?.("writing");
  const written: string[] = [];
  let [last, longestGapMs, resumedAt] = [performance.now(), 0, NaN];
  for (let isLast = false; !isLast; await sleep(2)) {
    const wasStopping = isStopping;
    try {
      written.push(await client.create(`${parent}/n`, null, { mode: "persistentSequential" }));
      const gapMs = Math.round(performance.now() - last);
      if (gapMs > longestGapMs) [longestGapMs, resumedAt] = [gapMs, Date.now()];
      [last, isLast] = [performance.now(), wasStopping];
    } catch {
      client = await reconnect(client, addresses);
    }
  }
  const stats = await Promise.all(written.map((path) => client.exists(path)));
  if (stats.includes(undefined)) throw new Error("an acknowledged write is missing");
  await client.close();
  return { acknowledged: written.length, longestGapMs, resumedAt };
}

async function reconnect(
  { session }: ZooKeeperClient,
  addresses: readonly string[],
): Promise<ZooKeeperClient> {
  const { sessionId, password, lastZxid: lastZxidSeen } = session;
  session.disconnectKeepingSession();
  for (;;) {
    for (const address of addresses) {
      try {
        return await connect(address, { resume: { sessionId, password }, lastZxidSeen });
      } catch (error) {
        if (error instanceof SessionExpired) throw error;
      }
    }
    await sleep(10);
  }
}

const IN_FLIGHT_PER_SERVER = 100;
const PART = Buffer.alloc(200, "p");

/** Writes as fast as the servers accept: multis like those of ClickHouse's inserts, and of its clean-up. */
async function writeAtMaxRate(addresses: readonly string[]): Promise<Report> {
  const clients = await Promise.all(addresses.map((address) => connect(address)));
  let acknowledged = 0;
  const insertAndClean = async (client: ZooKeeperClient) => {
    const table = await client.create("/table-", null, { mode: "persistentSequential" });
    const paths = ["block", "log", "part", "part/columns"].map((name) => `${table}/${name}`);
    for (; !isStopping; acknowledged += 2) {
      await client.multi([
        { kind: "check", path: table, version: 0 },
        ...paths.map((path) => ({ kind: "create" as const, path, data: PART })),
      ]);
      await client.multi([...paths].reverse().map((path) => ({ kind: "delete", path })));
    }
  };
  process.send?.("writing");
  await Promise.all(
    clients.flatMap((client) => Array.from({ length: IN_FLIGHT_PER_SERVER }, () => insertAndClean(client))),
  );
  await Promise.all(clients.map((client) => client.close()));
  return { acknowledged, longestGapMs: NaN, resumedAt: NaN };
}

const SERVICES = 8;
const SESSIONS_PER_SERVICE = 10;

/**
 * Like a service registry: sessions register an ephemeral and end, as fast as the servers accept. After every tenth
 * session, its service's znode is deleted at once, for which the relay has to wait (`miscounted-parents.ts`).
 */
async function registerAndLeave(addresses: readonly string[]): Promise<Report> {
  const janitor = await connect(addresses[0] ?? "");
  let acknowledged = 0;
  const runServices = async (_: unknown, index: number) => {
    for (; !isStopping; acknowledged += 2) {
      const service = await janitor.create("/service-", null, { mode: "persistentSequential" });
      for (let count = 0; count < SESSIONS_PER_SERVICE; count++, acknowledged += 3) {
        const member = await connect(addresses[index % addresses.length] ?? "");
        await member.create(`${service}/member`, PART, { mode: "ephemeral" });
        await member.close();
      }
      await deleteOnceEmpty(janitor, service);
    }
  };
  process.send?.("writing");
  await Promise.all(Array.from({ length: SERVICES }, runServices));
  await janitor.close();
  return { acknowledged, longestGapMs: NaN, resumedAt: NaN };
}

/** The source's leader also miscounts the children for a moment after a session has ended. */
async function deleteOnceEmpty(client: ZooKeeperClient, path: string): Promise<void> {
  try {
    await client.delete(path);
  } catch (error) {
    if (!(error instanceof KeeperError) || error.keeperCode !== Code.notEmpty) throw error;
    await deleteOnceEmpty(client, path);
  }
}

if (require.main === module) {
  const [kind, ...addresses] = process.argv.slice(2);
  process.once("message", () => (isStopping = true));
  process.once("disconnect", () => process.exit());
  void CLIENTS[kind as keyof typeof CLIENTS](addresses).then((report) => process.send?.(report));
}
