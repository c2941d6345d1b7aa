/**
 * The old ensemble: ZooKeeper 3.4.14 or the requested version, with its data and logs where the published procedure has
 * them.
 *
 * Each server starts at boot, and logs to a file on the host's disk so that the log survives a power cut.
 */
import { connect } from "node:net";
import { gte } from "semver";
import type { Disk } from "./disk";
import * as layout from "./layout";
import type { LayoutSettings } from "./source-layouts";
import { pollUntil } from "./wait";

/**
 * Returns the number of transactions between snapshots. With the default of 100 000, the lab's load would take hours to
 * roll a log, so tests would never need more than the newest snapshot and log. Only a very large tree keeps the
 * default, because its servers would otherwise write snapshots all the time.
 */
const chooseSnapCount = (znodes: number) => (znodes > 500_000 ? 100_000 : 2_000);

/** Returns the value of `-Xmx` for a tree of this size. */
export const chooseHeapSize = (znodes: number) =>
  `${Math.max(znodes > 150_000 ? 1024 : 512, Math.ceil(znodes / 1_800))}m`;

/** The release and configuration of the old ensemble. */
export interface OldZooKeeper extends LayoutSettings {
  readonly version: string;
  /** Extra lines for zoo.cfg. */
  readonly settings: readonly string[];
  /** Extra JVM flags. */
  readonly flags?: readonly string[];
  /** Whether zoo.cfg lists the servers by host name, which Kerberos requires. */
  readonly byName?: boolean;
  /** How many servers vote. The others are observers. @default at most 4 */
  readonly voters?: number;
}

export function installOldZooKeeper(
  disk: Disk,
  ensemble: readonly layout.HostSpec[],
  source: OldZooKeeper,
  znodes: number,
): void {
  const id = ensemble.findIndex((host) => host.name === disk.host) + 1;
  const conf = `${source.home}/conf`;
  disk.write(`${conf}/zoo.cfg`, renderOldZooCfg(ensemble, id, source));
  const heap = chooseHeapSize(znodes);
  disk.write(
    `${conf}/java.env`,
    `export JVMFLAGS="-Xms64m -Xmx${heap} ${[...layout.getLabJvmFlags("source"), ...(source.flags ?? [])].join(" ")} -Dzookeeper.snapCount=${chooseSnapCount(znodes)}"
export ZOO_LOG_DIR=/var/log/zookeeper
export ZOO_LOG4J_PROP=INFO,ROLLINGFILE
export JMXDISABLE=true
`,
  );
  disk.makeDirectory("/var/log/zookeeper");
  disk.makeDirectory(layout.ZK_DATA_LOG_DIR);
  disk.write(`${layout.ZK_DATA_DIR}/myid`, `${id}\n`);
  if ((source.layout ?? "script") !== "script") return;
  // Delete the stale pid file, because after a power cut its pid may belong to an unrelated process.
  disk.addBootScript(
    "zookeeper",
    `#!/bin/sh\nrm -f ${layout.ZK_DATA_DIR}/zookeeper_server.pid\nexec ${source.home}/bin/zkServer.sh start\n`,
  );
}

/** Waits until there is exactly one leader and all others follow it. A single server must be standalone. */
export async function waitForLabQuorum(
  ensemble: readonly layout.HostSpec[],
  timeoutMs?: number,
): Promise<void> {
  await pollUntil(
    "one leader in the old ensemble",
    async () => {
      const modes = await Promise.all(ensemble.map((host) => queryServerMode(host)));
      const lead = ensemble.length === 1 ? "standalone" : "leader";
      const leaders = modes.filter((mode) => mode === lead).length;
      const others = modes.filter((mode) => mode === "follower" || mode === "observer").length;
      return leaders === 1 && others === ensemble.length - 1 ? undefined : `modes are ${modes.join(", ")}`;
    },
    timeoutMs,
  );
}

/**
 * Returns the mode that `srvr` reports: `leader`, `follower`, `observer`, `standalone`, or the reason why there is no
 * mode.
 */
export async function queryServerMode(host: layout.HostSpec): Promise<string> {
  const answer = await sendLabFourLetterWord(host, "srvr").catch((error: Error) => error.message);
  return /^Mode: (\w+)/m.exec(answer)?.[1] ?? (answer.trim().split("\n")[0] || "no answer");
}

export function sendLabFourLetterWord(
  host: layout.HostSpec,
  word: string,
  timeoutMs = 2_000,
): Promise<string> {
  const port = layout.ZK_CLIENT_PORT;
  return new Promise((resolve, reject) => {
    let answer = "";
    const socket = connect({ host: host.address, port, timeout: timeoutMs }, () => socket.write(word));
    socket.setEncoding("utf8");
    socket.on("data", (text: string) => (answer += text));
    socket.on("timeout", () => socket.destroy(new Error(`no answer within ${timeoutMs} ms`)));
    socket.on("error", reject);
    socket.on("close", () => resolve(answer));
  });
}

function renderOldZooCfg(ensemble: readonly layout.HostSpec[], id: number, source: OldZooKeeper): string {
  const { voters = 4 } = source;
  const ports = `${layout.ZK_PEER_PORT}:${layout.ZK_ELECTION_PORT}`;
  // From 3.5 on, add the client port to each `server.N` line, so that clients can discover all servers' addresses.
  const client = gte(source.version, "3.5.0") ? `;${layout.ZK_CLIENT_PORT}` : "";
  const servers = ensemble.map((host, index) => {
    const role = index >= voters ? ":observer" : "";
    return `server.${index + 1}=${source.byName ? host.name : host.address}:${ports}${role}${client}`;
  });
  return `${[
    "tickTime=2000",
    "initLimit=10",
    "syncLimit=5",
    `dataDir=${layout.ZK_DATA_DIR}`,
    `dataLogDir=${layout.ZK_DATA_LOG_DIR}`,
    `clientPort=${layout.ZK_CLIENT_PORT}`,
    "maxClientCnxns=1000",
    ...source.settings,
    ...(id > voters ? ["peerType=observer"] : []),
    ...(servers.length === 1 ? [] : servers),
  ].join("\n")}\n`;
}
