/**
 * A ZooKeeper session for the lab's own clients, with the native C client.
 *
 * We do not use the product's own client here, because the check of a migration must not share its code. The C client
 * has hardly any types, so the lab's clients use it only through this file. Failures are thrown as {@link ZkFailure}.
 */
import type ZooKeeper from "zookeeper";

export interface ZooKeeperSession {
  /**
   * Creates a znode with an open ACL.
   * @returns its path, which differs from `path` for a sequential znode
   */
  create(path: string, data: string | Buffer, kind?: ZnodeKind): Promise<string>;
  get(path: string): Promise<{ data: Buffer; ephemeral: boolean; version: number }>;
  /**
   * @param expectedVersion the version that the znode must have. @default any
   * @returns the new version
   */
  set(path: string, data: string, expectedVersion?: number): Promise<number>;
  children(path: string): Promise<string[]>;
  setAcl(path: string, acl: readonly AclEntry[]): Promise<void>;
  getAcl(path: string): Promise<AclEntry[]>;
  remove(path: string): Promise<void>;
  /** Makes later reads of this session see everything acknowledged before. */
  sync(path: string): Promise<void>;
  close(): Promise<void>;
  /** Becomes true, permanently, once the session is closed or has expired. */
  readonly isOver: boolean;
}

export type ZnodeKind = "persistent" | "ephemeral" | "sequential";

export interface AclEntry {
  readonly perms: number;
  readonly scheme: string;
  readonly auth: string;
}

/** An error from the server or from the client library. `code` is ZooKeeper's own (−101 no node). */
export class ZkFailure extends Error {
  constructor(
    readonly code: number,
    readonly path: string,
    operation: string,
  ) {
    super(`${operation} ${path}: ZooKeeper code ${code}`);
  }
}
export const ZK_NODE_EXISTS = -110;

const FLAGS: Readonly<Record<ZnodeKind, number>> = { persistent: 0, ephemeral: 1, sequential: 2 };
const LOG_LEVEL_ERROR = 1;

export interface SessionOptions {
  /** @default 30 000, because a client on a busy machine may be silent for seconds */
  readonly timeoutMs?: number;
  /** @default 60 000, because a dead server uses up all of `timeoutMs` before the next server is tried */
  readonly connectWithinMs?: number;
  /** Whether all clients of this process try the servers in the given order. @default false: each in a random order */
  readonly inOrder?: boolean;
  /** `user:password` for the digest scheme. */
  readonly digest?: string;
}

/**
 * Repeats the first server if the number of servers is even. After an error the C library advances by two addresses (in
 * `handle_error` and in `zookeeper_interest`), so with an even number it would only ever try half of the servers.
 */
function padToOddServerCount(connectString: string): string {
  const servers = connectString.split(",");
  return servers.length % 2 === 0 ? `${connectString},${servers[0]}` : connectString;
}

/**
 * Opens a session.
 *
 * A child process that is started during the session must not outlive it. The child inherits the socket, so epoll keeps
 * reporting it after `close`, which starves the next session that gets the same file descriptor.
 *
 * @throws Error if no server accepts it in time
 */
export async function openNativeSession(
  connectString: string,
  options: SessionOptions = {},
): Promise<ZooKeeperSession> {
  const { timeoutMs = 30_000, connectWithinMs = 60_000, inOrder = false, digest } = options;
  // Loaded only now, because the demo opens no such session and therefore does not build the library.
  const { default: NativeClient } = await import("zookeeper");
  const client = new NativeClient({
    connect: padToOddServerCount(connectString),
    timeout: timeoutMs,
    debug_level: LOG_LEVEL_ERROR,
    host_order_deterministic: inOrder,
    // Disable this limit. By default, the library ends the session after ten polls without a response, as during a
    // reconnect.
    response_counter_limit: 2 ** 31 - 1,
  });
  await new Promise<void>((resolve, reject) => {
    const timer = setTimeout(() => {
      client.close();
      reject(new Error(`no server of ${connectString} took a session within ${connectWithinMs} ms`));
    }, connectWithinMs);
    client.once("connect", () => {
      clearTimeout(timer);
      setImmediate(resolve);
    });
    client.init({});
  });
  const session = new NativeSession(client);
  if (digest !== undefined) await session.authenticate(digest);
  return session;
}

/**
 * Wraps the C client. Results are delivered in a later turn of the event loop, because the library calls back from
 * inside its C code, and must not be called or closed from there.
 */
class NativeSession implements ZooKeeperSession {
  isOver = false;

  constructor(private readonly client: ZooKeeper) {
    client.on("close", () => (this.isOver = true));
  }

  create(path: string, data: string | Buffer, kind: ZnodeKind = "persistent"): Promise<string> {
    return this.call("create", path, (done) => this.client.a_create(path, data, FLAGS[kind], done));
  }

  get(path: string): Promise<{ data: Buffer; ephemeral: boolean; version: number }> {
    return this.call("get", path, (done) =>
      this.client.a_get(path, false, (code, error, stat, data) => {
        if (code !== 0) return done(code, error, { data: Buffer.alloc(0), ephemeral: false, version: -1 });
        const bytes = Buffer.isBuffer(data) ? data : Buffer.from(data ?? "");
        done(code, error, {
          data: bytes,
          ephemeral: !/^0*$/.test(stat.ephemeralOwner),
          version: stat.version,
        });
      }),
    );
  }

  set(path: string, data: string, expectedVersion = -1): Promise<number> {
    return this.call("set", path, (done) =>
      this.client.a_set(path, data, expectedVersion, (code, error, stat) =>
        done(code, error, code === 0 ? stat.version : -1),
      ),
    );
  }

  children(path: string): Promise<string[]> {
    return this.call("children", path, (done) => this.client.a_get_children(path, false, done));
  }

  async setAcl(path: string, acl: readonly AclEntry[]): Promise<void> {
    await this.call("setACL", path, (done) =>
      this.client.a_set_acl(path, -1, [...acl], (code, error) => done(code, error, undefined)),
    );
  }

  getAcl(path: string): Promise<AclEntry[]> {
    return this.call("getACL", path, (done) =>
      this.client.a_get_acl(path, (code, error, acl) => done(code, error, acl as AclEntry[])),
    );
  }

  async remove(path: string): Promise<void> {
    await this.call("delete", path, (done) =>
      this.client.a_delete_(path, -1, (code, error) => done(code, error, undefined)),
    );
  }

  async sync(path: string): Promise<void> {
    await this.call("sync", path, (done) => this.client.a_sync(path, done));
  }

  /**
   * Adds digest credentials. The C library would only send them on its next tick, a third of the timeout later, so a
   * sync flushes them.
   */
  async authenticate(digest: string): Promise<void> {
    const added = this.call("addAuth", "digest", (done) =>
      this.client.add_auth("digest", digest, (code, error) => done(code, error, undefined)),
    );
    await Promise.all([added, this.sync("/")]);
  }

  async close(): Promise<void> {
    this.isOver = true;
    this.client.close();
  }

  /**
   * Wraps a call in a promise. Also rejects if the C client returns an error code at once, because it then never calls
   * back.
   */
  private call<T>(
    operation: string,
    path: string,
    send: (done: (code: number, error: unknown, value: T) => void) => unknown,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const sent = send((code, _error, value) =>
        setImmediate(() => (code === 0 ? resolve(value) : reject(new ZkFailure(code, path, operation)))),
      );
      if (typeof sent === "number" && sent !== 0) reject(new ZkFailure(sent, path, operation));
    });
  }
}
