/**
 * Writes to one ensemble in multis that each fit into one request.
 *
 * Callers wait until a znode is written before they write its children, so any session can carry any multi and parents
 * still exist before their children.
 */
import type { Acl, MultiOp, Stat, ZooKeeperClient } from "../protocol/client";
import { at, type Namespace } from "./namespace";
import { explain } from "./errors";
import { Sessions } from "./sessions";

export interface BatchLimits {
  /** The maximum size of a multi. A larger operation is sent in a multi of its own. @default 524288 */
  readonly bytes: number;
  /** The maximum number of operations in a multi. @default 500 */
  readonly count: number;
}

export const LIMITS: BatchLimits = { bytes: 512 * 1024, count: 500 };

export class TreeWriter {
  private constructor(
    readonly namespace: Namespace,
    private readonly sessions: Sessions,
    readonly limits: BatchLimits,
  ) {}

  static async open(
    namespace: Namespace,
    sessions: number,
    limits: BatchLimits = LIMITS,
  ): Promise<TreeWriter> {
    return new TreeWriter(namespace, await Sessions.open(namespace, sessions), limits);
  }

  /** Applies the operations in this order, all on one session. Each multi is all or nothing. */
  async apply(operations: readonly MultiOp[]): Promise<void> {
    const cut = pieces(operations, this.limits, (each) => this.sizeOf(each));
    await this.send(cut.map((piece) => piece.map(this.resolved)));
  }

  /** Like {@link apply}, for pairs that must stay in one multi. */
  async applyPairs(pairs: readonly (readonly [MultiOp, MultiOp])[]): Promise<void> {
    const limits = { ...this.limits, count: Math.max(1, Math.floor(this.limits.count / 2)) };
    const size = (pair: readonly MultiOp[]) => pair.reduce((sum, each) => sum + this.sizeOf(each), 0);
    await this.send(pieces(pairs, limits, size).map((piece) => piece.flat().map(this.resolved)));
  }

  async setAcl(path: string, acl: readonly Acl[]): Promise<void> {
    await this.single((client) => client.setACL(at(this.namespace, path), acl));
  }

  /** The znode's stat. Undefined if there is no znode. */
  stat(path: string): Promise<Stat | undefined> {
    return this.single((client) => client.exists(at(this.namespace, path)));
  }

  /** Runs `work` with a pooled client, for the few requests that have no method of their own. */
  async single<T>(work: (client: ZooKeeperClient) => Promise<T>): Promise<T> {
    return this.settled(this.sessions.use(work));
  }

  close(): Promise<void> {
    return this.sessions.close();
  }

  private async send(multis: readonly (readonly MultiOp[])[]): Promise<void> {
    if (multis.length === 0) return;
    await this.single((client) => Promise.all(multis.map((each) => client.multi(each))));
  }

  private readonly resolved = (operation: MultiOp): MultiOp => ({
    ...operation,
    path: at(this.namespace, operation.path),
  });

  private sizeOf(operation: MultiOp): number {
    return operationBytes(operation) + (this.namespace.chroot?.length ?? 0);
  }

  private async settled<T>(work: Promise<T>): Promise<T> {
    try {
      return await work;
    } catch (error) {
      throw explain(this.namespace, error);
    }
  }
}

/** Splits a list into batches within the limits, preserving its order. */
export function pieces<T>(all: readonly T[], limits: BatchLimits, bytesOf: (each: T) => number): T[][] {
  const cut: T[][] = [];
  let bytes = Infinity;
  let piece: T[] = [];
  for (const each of all) {
    const size = bytesOf(each);
    if (bytes + size > limits.bytes || piece.length >= limits.count) {
      cut.push((piece = []));
      bytes = 0;
    }
    piece.push(each);
    bytes += size;
  }
  return cut;
}

/** Estimates the size of an operation in a multi, erring on the high side. */
function operationBytes(operation: MultiOp): number {
  const data = "data" in operation ? (operation.data?.length ?? 0) : 0;
  const acl = operation.kind === "create" ? (operation.acl ?? []) : [];
  return 64 + Buffer.byteLength(operation.path) + data + acl.reduce((sum, { id }) => sum + 32 + id.length, 0);
}
