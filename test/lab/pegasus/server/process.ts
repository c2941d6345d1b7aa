/**
 * What every stand-in process does first: it reads its arguments, loads its config.ini, prints that it is a stand-in,
 * and finds out its own name and address. On SIGTERM it ends with code 0 without closing anything, like the real
 * server.
 */
import { lookup } from "node:dns/promises";
import { hostname } from "node:os";
import { Config, getStandInVersion, type Release } from "./config";
import { Log, formatLogPrefix } from "./log";
import type { Node } from "./records";

export interface StandInProcess {
  readonly config: Config;
  readonly log: Log;
  readonly self: Node;
  readonly port: number;
  /** `server_list`, as {@link resolveServerList} returns it. */
  readonly metas: readonly string[];
}

/** @param argv `CONFIG.ini -app_list <role>` */
export async function initStandInProcess(
  role: "meta" | "replica",
  argv: readonly string[],
): Promise<StandInProcess> {
  const [path, option, appList] = argv;
  if (path === undefined || option !== "-app_list" || appList !== role) {
    process.stderr.write(`This is a stand-in. Usage: ${role}.ts CONFIG.ini -app_list ${role}\n`);
    process.exit(1);
  }
  const config = loadConfigOrAbort(path);
  const version = getStandInVersion(config.release);
  process.stdout.write(
    `${formatLogPrefix("I")} : Pegasus server starting, pid(${process.pid}), version($Version: Pegasus Server ${version} ` +
      `(a stand-in for tests: it stores no data and is not Apache Pegasus)$)\n`,
  );
  const log = new Log(role, config.text("core", "data_dir", "./data"));
  // Exit without closing the ZooKeeper session, like the real server, so that the lock znode stays until the session
  // expires.
  process.on("SIGTERM", () => process.exit(0));
  process.on("SIGINT", () => process.exit(0));

  const port = config.getNumber(`apps.${role}`, "ports", role === "meta" ? 34601 : 34801);
  const host = config.text("network", "explicit_host_address", hostname());
  const { address } = await lookup(host, { family: 4 });
  const ip = `${address}:${port}`;
  const metas = await resolveServerList(config.getList("meta_server", "server_list"), config.release);
  return { config, log, port, metas, self: { name: config.release !== "2.6" ? ip : `${host}:${port}`, ip } };
}

/** Before 2.6, Pegasus resolves a list of servers when it loads it, and prints only the addresses. */
export async function resolveServerList(
  servers: readonly string[],
  release: Release,
): Promise<readonly string[]> {
  if (release === "2.6") return servers;
  return Promise.all(
    servers.map(async (server) => {
      const [host = "", port] = server.split(":");
      return `${(await lookup(host, { family: 4 })).address}:${port}`;
    }),
  );
}

function loadConfigOrAbort(path: string): Config {
  try {
    return Config.load(path);
  } catch (error) {
    process.stderr.write(
      `${formatLogPrefix("F")} stand-in: fail to load config file ${path}: ${String(error)}\n`,
    );
    process.exit(134);
  }
}
