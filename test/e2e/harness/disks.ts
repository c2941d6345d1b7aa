/** Reads a host's own disk from outside, in the upper layer of its overlay. So reading leaves no trace on the disk. */
import { createHash } from "node:crypto";
import { createReadStream, lstatSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { drain } from "../../../core/zookeeper/protocol/files/drain";
import { unread, walkLog } from "../../../core/zookeeper/protocol/files/log";
import { txnOf, type Txn } from "../../../core/zookeeper/protocol/files/txn";
import { hostDir, ZK_DATA_LOG_DIR, type HostSpec } from "../../lab/layout";
import type { Lab } from "../../lab/lab";
import { capture } from "../../lab/shell";
import { until } from "../../lab/wait";
import { parseFileName } from "../../../core/zookeeper/protocol/files/file-name";

/** Folders to which a host logs by itself, and to which its sshd logs every login. */
const LOGS = ["/var/log", "/alidata1/log"];

/** `HOST:PATH` → type, mode, owner, and the content's SHA-256, of everything on the hosts' disks but logs. */
export function disksOf(hosts: readonly HostSpec[], besides: readonly string[] = []): Map<string, string> {
  const found = new Map<string, string>();
  const skipped = [...LOGS, ...besides];
  const walk = (host: string, path: string) => {
    if (skipped.includes(path)) return;
    const file = join(hostDir(host), "upper", path);
    const stat = lstatSync(file);
    const kind = stat.isDirectory()
      ? "folder"
      : stat.isSymbolicLink()
        ? "link"
        : stat.isFile()
          ? "file"
          : "other";
    const content =
      kind === "file"
        ? createHash("sha256").update(readFileSync(file)).digest("hex")
        : kind === "link"
          ? readlinkSync(file)
          : "";
    found.set(`${host}:${path}`, `${kind} ${stat.mode.toString(8)} ${stat.uid}:${stat.gid} ${content}`);
    if (kind === "folder") for (const name of readdirSync(file)) walk(host, join(path, name));
  };
  for (const { name } of hosts) walk(name, "/");
  return found;
}

/** Like {@link disksOf}, once nothing changes any more. A follower may write its log after the client's answer. */
export async function settledDisks(
  hosts: readonly HostSpec[],
  besides: readonly string[] = [],
): Promise<Map<string, string>> {
  let now = disksOf(hosts, besides);
  await until("the hosts' disks are at rest", async () => {
    const before = now;
    now = disksOf(hosts, besides);
    return changesOf(before, now)[0];
  });
  return now;
}

/**
 * Finds files that were written on the hosts, also in their /tmp and /run. Does not search from the root, because below
 * a host's own disk lies the one of this machine.
 * @param which tests of `find`
 * @returns `HOST:PATH` of each file
 */
export async function findOn(lab: Lab, which: string): Promise<string[]> {
  // Files may come and go meanwhile, which is no failure of `find`. A wrong test from the caller is one.
  const find = (folders: string) => `find ${folders} -ignore_readdir_race -xdev ${which}`;
  const found = await Promise.all(
    lab.specs.map(async ({ name }) => {
      const disk = join(hostDir(name), "upper");
      const outputs = await Promise.all([
        capture(["sh", "-c", `cd "$1" && ${find(".")}`, "sh", disk]),
        lab.host(name).exec(["sh", "-c", `cd / && ${find("./tmp ./run")}`]),
      ]);
      return outputs.flatMap(({ code, stdout, stderr }) => {
        if (code !== 0) throw new Error(`${name}: find: ${stderr}`);
        const paths = stdout.split("\n").filter(Boolean);
        return paths.map((path) => `${name}:${path.slice(1)}`);
      });
    }),
  );
  return found.flat();
}

/** Every transaction in the logs of a host's ZooKeeper server, oldest first. */
export async function transactionsOn(host: string): Promise<Omit<Txn, "body">[]> {
  const folder = join(hostDir(host), "upper", ZK_DATA_LOG_DIR, "version-2");
  const firstZxid = (log: string) => Number.parseInt(log.slice("log.".length), 16);
  const logs = readdirSync(folder).filter((name) => parseFileName(name)?.kind === "log");
  const found: Omit<Txn, "body">[] = [];
  for (const log of logs.sort((a, b) => firstZxid(a) - firstZxid(b))) {
    const file = join(folder, log);
    await drain(walkLog(unread(file), createReadStream(file), (payload) => found.push(txnOf(payload))));
  }
  return found;
}

/** Paths that are new, gone or different, a line each. */
export function changesOf(before: ReadonlyMap<string, string>, after: ReadonlyMap<string, string>): string[] {
  const paths = [...new Set([...before.keys(), ...after.keys()])].sort();
  return paths
    .filter((path) => before.get(path) !== after.get(path))
    .map((path) => `${path}: ${before.get(path) ?? "not there"} → ${after.get(path) ?? "not there"}`);
}
