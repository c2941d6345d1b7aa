/**
 * A real ZooKeeper session with the C client that Pegasus itself uses (npm `zookeeper`). So chroot suffixes, session
 * timeouts and ephemeral nodes behave as with the real server.
 *
 * A meta server never closes its session but lets it time out. It repeats requests that were lost with a connection, as
 * long as the session lives. The real server does both.
 */
import { setTimeout as pause } from "node:timers/promises";
import ZooKeeper from "zookeeper";

const EPHEMERAL_SEQUENTIAL = 3;
const NO_NODE = -101;
const NODE_EXISTS = -110;
const CONNECTION_LOSS = -4;
const OPERATION_TIMEOUT = -7;
const RETRY_DELAY_MS = 1000;

export class ZooKeeperError extends Error {
  constructor(
    readonly code: number,
    operation: string,
  ) {
    super(`${operation}: ZooKeeper error ${code}`);
  }
}

export class MetaSession {
  private constructor(private readonly client: ZooKeeper) {}

  /**
   * Opens a session. Undefined if no server could be reached within `timeoutMs`.
   * @param onLost called when the session expires
   */
  static open(hosts: string, timeoutMs: number, onLost: () => void): Promise<MetaSession | undefined> {
    const client = new ZooKeeper({
      connect: hosts,
      timeout: timeoutMs,
      debug_level: 0,
      host_order_deterministic: false,
      data_as_buffer: false,
    });
    return new Promise((resolve) => {
      const giveUp = setTimeout(() => resolve(undefined), timeoutMs);
      client.once("connect", () => {
        clearTimeout(giveUp);
        client.on("close", onLost);
        resolve(new MetaSession(client));
      });
      client.init({});
    });
  }

  /** Creates a persistent node. If it exists already, it stays as it is. */
  async ensureNode(path: string, data = ""): Promise<void> {
    const { code } = await requestWithRetry<string>((onReply) => this.create(path, data, 0, onReply));
    if (code !== NODE_EXISTS) throwIfFailed(code, `create ${path}`);
  }

  /** Creates every node of the path that is missing, below the chroot. */
  async ensurePath(path: string): Promise<void> {
    const parts = path.split("/").filter((part) => part !== "");
    for (let depth = 1; depth <= parts.length; depth++)
      await this.ensureNode(`/${parts.slice(0, depth).join("/")}`);
  }

  /**
   * Creates `<prefix>##########`, which ends with the session. It does not try again, because that could create a
   * second node.
   * @returns the path of the node
   */
  async createEphemeralSequential(prefix: string, data: string): Promise<string> {
    const { code, value } = await requestOnce<string>((onReply) =>
      this.create(prefix, data, EPHEMERAL_SEQUENTIAL, onReply),
    );
    throwIfFailed(code, `create ${prefix}`);
    return value;
  }

  /** Returns the znode's data, or undefined if the znode does not exist. */
  async get(path: string): Promise<string | undefined> {
    const { code, value } = await requestWithRetry<unknown>((onReply) =>
      this.client.a_get(path, false, (code: number, _error: unknown, _stat: unknown, data: unknown) =>
        onReply(code, data),
      ),
    );
    if (code === NO_NODE) return undefined;
    throwIfFailed(code, `get ${path}`);
    return typeof value === "string" ? value : "";
  }

  async set(path: string, data: string): Promise<void> {
    const { code } = await requestWithRetry<undefined>((onReply) =>
      this.client.a_set(path, data, -1, (code: number) => onReply(code, undefined)),
    );
    throwIfFailed(code, `set ${path}`);
  }

  /** Succeeds even if the znode does not exist. */
  async remove(path: string): Promise<void> {
    const { code } = await requestWithRetry<undefined>((onReply) =>
      this.client.a_delete_(path, -1, (code: number) => onReply(code, undefined)),
    );
    if (code !== NO_NODE) throwIfFailed(code, `delete ${path}`);
  }

  /**
   * Returns the names of the children, or an empty list if the znode does not exist. `onChange` is called once, at the
   * next change.
   */
  async listChildren(path: string, onChange?: () => void): Promise<readonly string[]> {
    const { code, value } = await requestWithRetry<string[]>((onReply) => {
      const onChildren = (code: number, _error: unknown, names: string[]) => onReply(code, names);
      if (onChange === undefined) this.client.a_get_children(path, false, onChildren);
      else this.client.aw_get_children(path, onChange, onChildren);
    });
    if (code === NO_NODE) return [];
    throwIfFailed(code, `children of ${path}`);
    return value;
  }

  private create(path: string, data: string, flags: number, onReply: ReplyCallback<string>): void {
    this.client.a_create(path, data, flags, (code: number, _error: unknown, created: string) =>
      onReply(code, created),
    );
  }
}

type ReplyCallback<T> = (code: number, value: T) => void;
interface Answer<T> {
  readonly code: number;
  readonly value: T;
}

function requestOnce<T>(sendRequest: (onReply: ReplyCallback<T>) => void): Promise<Answer<T>> {
  return new Promise((resolve) => sendRequest((code, value) => resolve({ code, value })));
}

async function requestWithRetry<T>(sendRequest: (onReply: ReplyCallback<T>) => void): Promise<Answer<T>> {
  for (;;) {
    const answer = await requestOnce(sendRequest);
    if (![CONNECTION_LOSS, OPERATION_TIMEOUT].includes(answer.code)) return answer;
    await pause(RETRY_DELAY_MS);
  }
}

function throwIfFailed(code: number, operation: string): void {
  if (code !== 0) throw new ZooKeeperError(code, operation);
}
