/**
 * Reads a whole tree from a server for comparison: the data, ACL and full stat of every znode outside /zookeeper.
 *
 * It uses the provider's wire client, because the native client does not return the whole stat. The load's acknowledged
 * writes are checked with the native client.
 */
import { createHash } from "node:crypto";
import { directlyTo } from "../../../core/host/direct";
import {
  Code,
  KeeperError,
  type Acl,
  type Stat,
  type ZooKeeperClient,
} from "../../../core/zookeeper/protocol/client";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { LOAD_DIGEST } from "../../lab/load/znode-writer";

export interface Znode {
  readonly path: string;
  /** Hex SHA-256, or `null` for a znode without data. */
  readonly sha256: string;
  readonly acl: string;
  readonly stat: Stat;
}

export type Tree = ReadonlyMap<string, Znode>;

const IN_FLIGHT = 64;

/** Connects to the server without SSH, and authenticates as the load's user so that the load's znodes are readable. */
export async function withClient<T>(
  server: string,
  act: (client: ZooKeeperClient) => Promise<T>,
): Promise<T> {
  const [address = "", port = "2181"] = server.split(":");
  const client = await connectZooKeeper({ host: directlyTo(address), port: Number(port) });
  try {
    await client.addAuth("digest", Buffer.from(LOAD_DIGEST));
    return await act(client);
  } finally {
    await client.close();
  }
}

/** @param server `HOST:PORT` */
export function readTree(server: string): Promise<Tree> {
  return walk(server, readZnode);
}

/** Reads only the stats, with a third of the requests. @param server `HOST:PORT` */
export function readStats(server: string): Promise<ReadonlyMap<string, Stat>> {
  return walk(server, async (client, path) => {
    const { children, stat } = await client.getChildren(path);
    return { found: stat, children };
  });
}

export const isEphemeral = ({ ephemeralOwner }: Stat): boolean => ephemeralOwner !== 0n;

/**
 * Returns one line for each difference in a persistent znode of `before`, and for each znode that is new in `after`.
 */
export function differences(before: Tree, after: Tree): string[] {
  const persistent = [...before.values()].filter(({ stat }) => !isEphemeral(stat));
  const lines = persistent.flatMap((was) => {
    const is = after.get(was.path);
    return is ? differenceOf(was, is) : [`${was.path}: missing`];
  });
  const added = [...after.keys()].filter((path) => {
    const was = before.get(path);
    return was === undefined || isEphemeral(was.stat);
  });
  return [...lines, ...added.map((path) => `${path}: was not there`)];
}

function differenceOf(was: Znode, is: Znode): string[] {
  const fields: (keyof Stat)[] = ["version", "aversion", "czxid", "mzxid", "ctime", "mtime"];
  const lines = fields
    .filter((field) => was.stat[field] !== is.stat[field])
    .map((field) => `${was.path}: ${field} ${was.stat[field]} → ${is.stat[field]}`);
  if (was.sha256 !== is.sha256) lines.push(`${was.path}: data differs`);
  if (was.acl !== is.acl) lines.push(`${was.path}: ACL ${was.acl} → ${is.acl}`);
  if (is.stat.cversion < was.stat.cversion)
    lines.push(`${was.path}: cversion fell from ${was.stat.cversion} to ${is.stat.cversion}`);
  return lines;
}

/** Creates a sequential znode below `parent`, deletes it, and returns its number. */
export function nextNumber(server: string, parent: string): Promise<number> {
  return withClient(server, async (client) => {
    const path = await client.create(`${parent === "/" ? "" : parent}/probe-`, Buffer.alloc(0), {
      mode: "persistentSequential",
    });
    await client.delete(path);
    return Number(path.slice(-10));
  });
}

interface Read<T> {
  readonly found: T;
  /** Names of the children, without the parent's path. */
  readonly children: readonly string[];
}

/** Reads every znode, skipping any that is deleted during the walk because a session ends or a consumer cleans up. */
function walk<T>(
  server: string,
  read: (client: ZooKeeperClient, path: string) => Promise<Read<T>>,
): Promise<ReadonlyMap<string, T>> {
  return withClient(server, async (client) => {
    await client.sync("/");
    const tree = new Map<string, T>();
    const waiting = ["/"];
    const one = async (path: string) => {
      const { found, children } = await read(client, path);
      tree.set(path, found);
      const inside = path === "/" ? "" : path;
      waiting.push(
        ...children.map((child) => `${inside}/${child}`).filter((child) => child !== "/zookeeper"),
      );
    };
    while (waiting.length > 0) {
      await Promise.all(waiting.splice(0, IN_FLIGHT).map((path) => one(path).catch(unlessGone)));
    }
    return tree;
  });
}

function unlessGone(error: unknown): void {
  if (!(error instanceof KeeperError && error.keeperCode === Code.noNode)) throw error;
}

async function readZnode(client: ZooKeeperClient, path: string): Promise<Read<Znode>> {
  const [{ data, stat }, { acl }, { children }] = await Promise.all([
    client.getData(path),
    client.getACL(path),
    client.getChildren(path),
  ]);
  const sha256 = data === null ? "null" : createHash("sha256").update(data).digest("hex");
  return { found: { path, sha256, acl: acl.map(formatAcl).sort().join(" "), stat }, children };
}

const formatAcl = ({ scheme, id, perms }: Acl) => `${scheme}:${id}:${perms}`;
