/**
 * Real standalone ZooKeeper servers on loopback for the contract tests, from the releases that
 * `node scripts/setup.mjs` keeps in the cache. Each has a free port and a temporary directory, and is ended by its pid.
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  createWriteStream,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Dialler } from "../../core/host/contract";
import { createDirectDialler } from "../../core/host/direct";
import { RECOMMENDED_VERSION } from "../../core/zookeeper/config/releases";
import { ensureAssets, findAssets, PUBLISHED_PROCEDURE_VERSION, type Versions } from "../lab/assets";
import { pollUntil } from "../lab/wait";
import { allocatePort } from "./free-port";

/** A standalone server has no `CommitProcessor`, so ZOOKEEPER-4537 cannot affect this 3.7.1. */
export type Version = "3.4.14" | "3.7.1" | typeof RECOMMENDED_VERSION;

export interface ZooKeeper {
  readonly version: Version;
  readonly port: number;
  readonly metricsPort: number;
  readonly directory: string;
  /** Freezes the server while `action` runs. */
  whileFrozen<T>(action: () => Promise<T>): Promise<T>;
  stop(): Promise<void>;
}

export interface ZooKeeperOptions {
  /** Further lines of zoo.cfg. */
  readonly settings?: readonly string[];
  readonly jvm?: readonly string[];
  /** Switches the metrics provider on (3.7.1). */
  readonly prometheus?: boolean;
  /** The server belongs to an ensemble of three, but the other two never start. So it runs, but does not serve. */
  readonly alone?: boolean;
  /** Called with the data directory before the server starts. */
  readonly before?: (dataDir: string) => Promise<void>;
}

/** Resolves once the server answers. @throws Error with the server's log if it does not start */
export async function startZooKeeper(
  version: Version,
  { settings = [], jvm = [], prometheus = false, alone = false, before }: ZooKeeperOptions = {},
): Promise<ZooKeeper> {
  const directory = mkdtempSync(join(tmpdir(), "zookeeper-"));
  const release = locateRelease(version, directory);
  const [port, metricsPort] = [await allocatePort(), await allocatePort()];
  mkdirSync(join(directory, "data"));
  if (alone) writeFileSync(join(directory, "data", "myid"), "1\n");
  await before?.(join(directory, "data"));
  const provider = [
    "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
    `metricsProvider.httpPort=${metricsPort}`,
  ];
  const lines = [
    "tickTime=500",
    "maxClientCnxns=0",
    "admin.enableServer=false",
    `dataDir=${join(directory, "data")}`,
    `clientPort=${port}`,
    "clientPortAddress=127.0.0.1",
    ...(prometheus ? provider : []),
    ...(alone ? await listAbsentPeerSettings() : []),
    ...settings,
  ];
  writeFileSync(join(directory, "zoo.cfg"), `${lines.join("\n")}\n`);
  writeFileSync(join(directory, "log4j.properties"), LOG4J);

  const classPath = [directory, join(release, "lib", "*"), join(release, `zookeeper-${version}.jar`)].join(
    ":",
  );
  const quick = [
    "-Xmx256m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:-UsePerfData",
    "-Xshare:auto",
  ];
  const main = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
  const args = [...quick, ...jvm, "-cp", classPath, main, join(directory, "zoo.cfg")];
  const child = spawn("java", args, { stdio: ["ignore", "pipe", "pipe"] });
  const log = createWriteStream(join(directory, "log"));
  child.stdout.pipe(log, { end: false });
  child.stderr.pipe(log, { end: false });
  const exit = once(child, "exit");
  const hasExited = () => child.exitCode !== null || child.signalCode !== null;

  while (!(await isAnswering(port, alone ? "not currently serving" : "Mode:"))) {
    if (hasExited()) {
      const logText = readFileSync(join(directory, "log"), "utf8");
      rmSync(directory, { recursive: true });
      throw new Error(`ZooKeeper ${version} did not start: ${logText}`);
    }
    await delay(20);
  }
  return {
    version,
    port,
    metricsPort,
    directory,
    whileFrozen: async (action) => {
      child.kill("SIGSTOP");
      try {
        await pollUntil("every thread of the server stands still", async () =>
          readThreadStates(child.pid).every((state) => state === "T") ? undefined : "some still run",
        );
        return await action();
      } finally {
        child.kill("SIGCONT");
      }
    },
    stop: async () => {
      // Resume the process first, in case a test has left it frozen with SIGSTOP.
      child.kill("SIGCONT");
      child.kill("SIGKILL");
      if (!hasExited()) await exit;
      log.end();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

/** Returns the /proc state of each thread (`T` is stopped). Threads keep running for a moment after SIGSTOP is sent. */
function readThreadStates(pid: number | undefined): string[] {
  return readdirSync(`/proc/${pid}/task`).map((thread) => {
    const stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, "utf8");
    return stat.slice(stat.lastIndexOf(")") + 2)[0] ?? "";
  });
}

/** This machine as a host that can only `dial`, directly over TCP. Replaces SSH in tests that do not test SSH. */
export function createLoopbackDialler(): Dialler {
  return createDirectDialler("127.0.0.1", "here");
}

const LOG4J = `log4j.rootLogger=WARN, OUT
log4j.appender.OUT=org.apache.log4j.ConsoleAppender
log4j.appender.OUT.layout=org.apache.log4j.PatternLayout
log4j.appender.OUT.layout.ConversionPattern=%d %p %c - %m%n
`;

async function listAbsentPeerSettings(): Promise<string[]> {
  const lines = ["initLimit=10", "syncLimit=5"];
  for (const id of [1, 2, 3])
    lines.push(`server.${id}=127.0.0.1:${await allocatePort()}:${await allocatePort()}`);
  return lines;
}

/** Returns the directory of a release, from the set-up's cache or unpacked into `directory`. */
export function locateRelease(version: string, directory: string): string {
  const { source, target } = findAssets(selectRelease(version));
  if (version === source.version) return source.release;
  execFileSync("tar", ["-xzf", target.release, "-C", directory]);
  return join(directory, basename(target.home));
}

/** Assembles a release for {@link locateRelease}, unless it is in the cache. */
export async function ensureRelease(version: string): Promise<void> {
  await ensureAssets(selectRelease(version), console.log);
}

/** Set-up has assembled two releases as targets. Any other release is assembled as a source, which needs no unpacking. */
function selectRelease(version: string): Versions {
  const isTarget = version === RECOMMENDED_VERSION || version === PUBLISHED_PROCEDURE_VERSION;
  return isTarget ? { targetVersion: version } : { sourceVersion: version };
}

/**
 * Whether the answer to `srvr`, the only word that every version allows by default, contains `expected`. The timeout is
 * short, because a 3.7.1 that has not yet opened its database throws a NullPointerException and never closes the
 * connection.
 */
async function isAnswering(port: number, expected: string): Promise<boolean> {
  const socket = connect(port, "127.0.0.1");
  try {
    socket.setTimeout(500, () => socket.destroy(new Error("no answer")));
    await once(socket, "connect");
    socket.write("srvr");
    let text = "";
    for await (const chunk of socket) text += String(chunk);
    return text.includes(expected);
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
