/**
 * Starts real ZooKeeper 3.7.1 ensembles of three servers on loopback for the measurements, from the tarball in the
 * set-up's cache.
 *
 * The servers write with fsync and use the JVM's normal compilers, as in production. Rates of specially tuned servers
 * would mean nothing. All servers share this machine's cores with the client. So compare the rates with each other:
 * they do not show what the servers could do on their own machines.
 */
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import { waitFor } from "../../core/engine/wait";
import type { Dialler } from "../../core/host/contract";
import { createDirectDialler } from "../../core/host/direct";
import { findAssets } from "../lab/assets";

export interface Ensemble {
  readonly name: string;
  /** One dialler per server. `dial` ignores its port argument, because on loopback each server has its own port. */
  readonly hosts: readonly Dialler[];
  /** `127.0.0.1:PORT` of each server. */
  readonly servers: readonly string[];
  /** CPU time that the ensemble's servers have used so far, summed over all cores. */
  cpuSeconds(): number;
  stop(): Promise<void>;
}

const START_TIMEOUT_MS = 60_000;
const JVM_OPTIONS = ["-Xms256m", "-Xmx2g", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xshare:auto"];

/**
 * Resolves once one server leads and two follow.
 * @param name prefix of the server names in errors: `old` gives `old1` to `old3`
 */
export async function startEnsemble(name: string): Promise<Ensemble> {
  const directory = mkdtempSync(join(tmpdir(), `bench-${name}-`));
  const release = unpackRelease(directory);
  const ports = await findFreePorts(9);
  const getPort = (index: number): number => ports[index] as number;
  const members = [1, 2, 3].map((id) => `server.${id}=127.0.0.1:${getPort(id + 2)}:${getPort(id + 5)}`);
  const children = [1, 2, 3].map((id) =>
    spawnZooKeeperServer(join(directory, String(id)), release, id, getPort(id - 1), members),
  );
  const ensemble: Ensemble = {
    name,
    hosts: [1, 2, 3].map((id) => createLoopbackDialler(`${name}${id}`, getPort(id - 1))),
    servers: [1, 2, 3].map((id) => `127.0.0.1:${getPort(id - 1)}`),
    cpuSeconds: () => children.reduce((sum, { pid }) => sum + readCpuSeconds(pid), 0),
    stop: async () => {
      await Promise.all(children.map(killProcess));
      rmSync(directory, { recursive: true, force: true });
    },
  };
  const observation = await waitFor(
    async () => {
      const modes = await Promise.all([0, 1, 2].map((index) => queryServerMode(getPort(index))));
      const done = modes.filter((mode) => mode === "follower").length === 2 && modes.includes("leader");
      return { done, found: modes.join(", ") };
    },
    { timeoutMs: START_TIMEOUT_MS, everyMs: 100 },
  );
  if (observation.done) return ensemble;
  const log = readFileSync(join(directory, "1", "log"), "utf8").slice(-2000);
  await ensemble.stop();
  throw new MigrationError(
    "bench-ensemble-not-started",
    `The bench's ensemble ${name} did not start: found ${observation.found}. ${log}`,
  );
}

function spawnZooKeeperServer(
  serverDirectory: string,
  release: string,
  id: number,
  clientPort: number,
  members: readonly string[],
): ChildProcess {
  mkdirSync(join(serverDirectory, "data"), { recursive: true });
  writeFileSync(join(serverDirectory, "data", "myid"), `${id}\n`);
  const settings = [
    "tickTime=2000",
    "initLimit=10",
    "syncLimit=5",
    "maxClientCnxns=0",
    "admin.enableServer=false",
    `dataDir=${join(serverDirectory, "data")}`,
    `clientPort=${clientPort}`,
    "clientPortAddress=127.0.0.1",
    ...members,
  ];
  writeFileSync(join(serverDirectory, "zoo.cfg"), `${settings.join("\n")}\n`);
  writeFileSync(join(serverDirectory, "log4j.properties"), LOG4J);
  const classPath = [serverDirectory, join(release, "lib", "*")].join(":");
  const main = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
  const log = openSync(join(serverDirectory, "log"), "a");
  return spawn("java", [...JVM_OPTIONS, "-cp", classPath, main, join(serverDirectory, "zoo.cfg")], {
    stdio: ["ignore", log, log],
  });
}

/** Sums `utime` and `stime` of /proc/PID/stat, which Linux counts in hundredths of a second (USER_HZ). */
function readCpuSeconds(pid: number | undefined): number {
  const afterName = readFileSync(`/proc/${pid}/stat`, "latin1").split(") ")[1] ?? "";
  const fields = afterName.split(" ");
  return (Number(fields[11]) + Number(fields[12])) / 100;
}

async function killProcess(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exit = once(child, "exit");
  child.kill("SIGKILL");
  await exit;
}

function unpackRelease(directory: string): string {
  execFileSync("tar", ["-xzf", findAssets().target.release, "--strip-components=1", "-C", directory]);
  return directory;
}

/**
 * Represents this machine as a host with one server. It connects directly, so that SSH is not part of the measurement.
 */
export function createLoopbackDialler(name: string, port: number): Dialler {
  const here = createDirectDialler("127.0.0.1", name);
  return { ...here, dial: () => here.dial(port) };
}

/** Listens on all ports at the same time before releasing them, so that no port is returned twice. */
async function findFreePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

async function queryServerMode(port: number): Promise<string> {
  const socket = connect(port, "127.0.0.1");
  try {
    // Time out, because a 3.7.1 server that is queried before it has opened its database never closes the connection.
    socket.setTimeout(1_000, () => socket.destroy(new Error("no answer")));
    await once(socket, "connect");
    socket.write("srvr");
    let text = "";
    for await (const chunk of socket) text += String(chunk);
    return /^Mode: (\w+)/m.exec(text)?.[1] ?? "not serving";
  } catch (error) {
    return (error as Error).message;
  } finally {
    socket.destroy();
  }
}

const LOG4J = `log4j.rootLogger=WARN, OUT
log4j.appender.OUT=org.apache.log4j.ConsoleAppender
log4j.appender.OUT.layout=org.apache.log4j.PatternLayout
log4j.appender.OUT.layout.ConversionPattern=%d %p %c - %m%n
`;
