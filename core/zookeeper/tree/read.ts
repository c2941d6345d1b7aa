/**
 * Reads znodes in bulk: ACLs and stats first, because they tell what else must be read, then data and children.
 *
 * No version has a bulk request for ACLs, so single requests are pipelined over many sessions. Data can be read in bulk
 * from 3.6 on (multiRead). We test for that on a separate session, because an older server closes the connection.
 */
import {
  Code,
  ConnectionLost,
  KeeperError,
  type Acl,
  type BriefStat,
  type Stat,
  type ZooKeeperClient,
} from "../protocol/client";
import { isReservedPath, joinChildPath, toServerPath, type Namespace } from "./namespace";
import type { TreeOptions } from "./options";
import { SessionPool } from "./session-pool";

export interface ZnodeMetadata {
  readonly acl: readonly Acl[];
  readonly stat: BriefStat;
}

export interface ChildListing {
  readonly children: string[];
  readonly stat: Stat;
}

/** The number of requests that are sent over one session before moving to the next session. */
const REQUESTS_PER_SLICE = 50;

/** @param sessions the most sessions that the reader may open. They are closed when `work` ends. */
export async function withTreeReader<T>(
  namespace: Namespace,
  sessions: number,
  work: (reader: TreeReader) => Promise<T>,
): Promise<T> {
  const reader = await TreeReader.open(namespace, sessions);
  return work(reader).finally(() => reader.close());
}

export class TreeReader {
  private constructor(
    readonly namespace: Namespace,
    private readonly sessions: SessionPool,
    private readonly inBulk: boolean,
  ) {}

  static async open(namespace: Namespace, sessions: number): Promise<TreeReader> {
    const inBulk = await supportsMultiRead(namespace);
    return new TreeReader(namespace, await SessionPool.open(namespace, sessions), inBulk);
  }

  /** ACL and stat of each path. Undefined if there is no znode. */
  readMetadata(paths: readonly string[]): Promise<(ZnodeMetadata | undefined)[]> {
    return this.readInSlices(paths, (client, slice) =>
      client.getACLBatch(slice.map((path) => toServerPath(this.namespace, path))),
    );
  }

  /** The ACL of a path on the server. The path may be above the chroot. */
  async readAclByServerPath(path: string): Promise<readonly Acl[]> {
    return (await this.sessions.withSession((client) => client.getACL(path))).acl;
  }

  /** Data of each path, all in memory at once. Undefined if there is no znode. */
  readData(paths: readonly string[]): Promise<(Buffer | null | undefined)[]> {
    if (this.inBulk) return this.sessions.withSession((client) => this.readDataInBulk(client, paths));
    return this.readInSlices(paths, (client, slice) =>
      client.getDataBatch(slice.map((path) => toServerPath(this.namespace, path))),
    );
  }

  /** Reads the children and the stat of each path atomically. An entry is undefined if the znode does not exist. */
  listChildren(paths: readonly string[]): Promise<(ChildListing | undefined)[]> {
    return this.readInSlices(paths, (client, slice) =>
      Promise.all(slice.map((path) => ignoreNoNode(client.getChildren(toServerPath(this.namespace, path))))),
    );
  }

  /** Returns the children that a walk visits, which excludes /zookeeper and excluded paths. */
  selectVisited(parent: string, names: readonly string[], { excluded }: TreeOptions): string[] {
    return names.filter((name) => {
      const path = joinChildPath(parent, name);
      return !isReservedPath(this.namespace, path) && !excluded?.(path);
    });
  }

  close(): Promise<void> {
    return this.sessions.close();
  }

  private async readDataInBulk(client: ZooKeeperClient, paths: readonly string[]) {
    if (paths.length === 0) return [];
    const results = await client.multiRead(paths.map((path) => toServerPath(this.namespace, path)));
    return results.map((result, index) => {
      if (!("code" in result)) return result.data;
      if (result.code === Code.noNode) return undefined;
      const path = toServerPath(this.namespace, paths[index] ?? "");
      throw new KeeperError(client.session.host, { operation: "getData", path }, result.code);
    });
  }

  private async readInSlices<T>(
    paths: readonly string[],
    read: (client: ZooKeeperClient, slice: readonly string[]) => Promise<T[]>,
  ): Promise<T[]> {
    const reads: Promise<T[]>[] = [];
    for (let from = 0; from < paths.length; from += REQUESTS_PER_SLICE)
      reads.push(
        this.sessions.withSession((client) => read(client, paths.slice(from, from + REQUESTS_PER_SLICE))),
      );
    return (await Promise.all(reads)).flatMap((results) => results);
  }
}

/**
 * How many children were ever created below a znode. Its next sequential child gets this number. The server keeps this
 * count, but answers twice the count minus the number of present children (`DataNode.copyStat`).
 */
export function countChildrenEverCreated(stat: BriefStat): number {
  return ((stat.cversion + stat.numChildren) >>> 0) / 2;
}

/** Null and empty data are different, because clients can tell them apart. A znode that is gone on both sides is the same. */
export function isSameData(left: Buffer | null | undefined, right: Buffer | null | undefined): boolean {
  return left && right ? left.equals(right) : left === right;
}

async function ignoreNoNode<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof KeeperError && error.keeperCode === Code.noNode) return undefined;
    throw error;
  }
}

/**
 * Tests whether the server supports multiRead. Servers before 3.4.6 ignore an unknown request, so a second request is
 * sent, whose out-of-order reply ends the connection.
 */
async function supportsMultiRead(namespace: Namespace): Promise<boolean> {
  const client = await namespace.open();
  try {
    await Promise.all([client.multiRead(["/"]), client.exists("/")]);
    return true;
  } catch (error) {
    const unknown = error instanceof KeeperError && error.keeperCode === Code.unimplemented;
    if (unknown || error instanceof ConnectionLost) return false;
    throw error;
  } finally {
    await client.close();
  }
}
