/**
 * Writes to one ensemble in multis that each fit into one request.
 *
 * Callers wait until a znode is written before they write its children, so any session can carry any multi and parents
 * still exist before their children.
 */
import type { Acl, MultiOp, Stat, ZooKeeperClient } from "../protocol/client";
import { toServerPath, type Namespace } from "./namespace";
import { SessionPool } from "./session-pool";

export interface BatchLimits {
  /** The maximum size of a multi. A larger operation is sent in a multi of its own. */
  readonly bytes: number;
  /** The maximum number of operations in a multi. */
  readonly count: number;
}

/**
 * Every server keeps its last 500 transactions in the heap, each in about three copies (`ZKDatabase.committedLog`). With
 * multis of 512 KiB that would be 750 MiB, whatever the size of the tree.
 */
export const BATCH_LIMITS: BatchLimits = { bytes: 32 * 1024, count: 500 };
/** The servers commit in order, so another client's write waits for all that we have sent before it. */
export const MAX_BYTES_IN_FLIGHT = 256 * 1024;
/** What to allow for a znode besides its path and data, when znodes are split into batches before they are read. */
export const ZNODE_OVERHEAD_BYTES = 128;
/** Upper bounds for the fixed fields of an operation in a multi, and for those of an ACL entry. */
const OPERATION_OVERHEAD_BYTES = 64;
const ACL_ENTRY_OVERHEAD_BYTES = 32;

/** @param sessions the most sessions that the writer may open. They are closed when `work` ends. */
export async function withTreeWriter<T>(
  namespace: Namespace,
  sessions: number,
  work: (writer: TreeWriter) => Promise<T>,
): Promise<T> {
  const pool = await SessionPool.open(namespace, sessions);
  return work(new TreeWriter(namespace, pool)).finally(() => pool.close());
}

export class TreeWriter {
  /** Returns the operations to append to each multi of {@link apply}. */
  extendMulti: (multi: readonly MultiOp[]) => MultiOp[] = () => [];
  private readonly window = new SendWindow();

  constructor(
    readonly namespace: Namespace,
    private readonly sessions: SessionPool,
  ) {}

  /** Applies the operations in this order, all on one session. Each multi is all or nothing. */
  async apply(operations: readonly MultiOp[]): Promise<void> {
    const batches = splitIntoBatches(operations, BATCH_LIMITS, (item) => this.estimateBytes(item));
    await this.send(batches.map((batch) => [...batch, ...this.extendMulti(batch)].map(this.addChroot)));
  }

  /** Like {@link apply}, for pairs that must stay in one multi. */
  async applyOperationPairs(pairs: readonly (readonly [MultiOp, MultiOp])[]): Promise<void> {
    const limits = { ...BATCH_LIMITS, count: BATCH_LIMITS.count / 2 };
    const estimatePairBytes = (pair: readonly MultiOp[]) =>
      pair.reduce((sum, item) => sum + this.estimateBytes(item), 0);
    await this.send(
      splitIntoBatches(pairs, limits, estimatePairBytes).map((batch) => batch.flat().map(this.addChroot)),
    );
  }

  async setAcl(path: string, acl: readonly Acl[]): Promise<void> {
    await this.withClient((client) => client.setACL(toServerPath(this.namespace, path), acl));
  }

  /** The znode's stat. Undefined if there is no znode. */
  stat(path: string): Promise<Stat | undefined> {
    return this.withClient((client) => client.exists(toServerPath(this.namespace, path)));
  }

  /** Runs `work` with a pooled client, for the few requests that have no method of their own. */
  withClient<T>(work: (client: ZooKeeperClient) => Promise<T>): Promise<T> {
    return this.sessions.withSession(work);
  }

  private async send(multis: readonly (readonly MultiOp[])[]): Promise<void> {
    if (multis.length === 0) return;
    await this.withClient((client) => Promise.all(multis.map((multi) => this.sendMulti(client, multi))));
  }

  private sendMulti(client: ZooKeeperClient, multi: readonly MultiOp[]): Promise<unknown> {
    const bytes = multi.reduce((sum, operation) => sum + estimateOperationBytes(operation), 0);
    return this.window.send(bytes, () => client.multi(multi));
  }

  private readonly addChroot = (operation: MultiOp): MultiOp => ({
    ...operation,
    path: toServerPath(this.namespace, operation.path),
  });

  private estimateBytes(operation: MultiOp): number {
    return estimateOperationBytes(operation) + (this.namespace.chroot?.length ?? 0);
  }
}

/** Sends requests in the order of the calls, with at most {@link MAX_BYTES_IN_FLIGHT} unanswered. A larger one goes alone. */
class SendWindow {
  private bytesInFlight = 0;
  private readonly waiting: { readonly bytes: number; readonly start: () => void }[] = [];

  async send<T>(bytes: number, request: () => Promise<T>): Promise<T> {
    await new Promise<void>((start) => {
      this.waiting.push({ bytes, start });
      this.startWaitingRequests();
    });
    try {
      return await request();
    } finally {
      this.bytesInFlight -= bytes;
      this.startWaitingRequests();
    }
  }

  private startWaitingRequests(): void {
    for (let next = this.waiting[0]; next; next = this.waiting[0]) {
      if (this.bytesInFlight > 0 && this.bytesInFlight + next.bytes > MAX_BYTES_IN_FLIGHT) return;
      this.waiting.shift();
      this.bytesInFlight += next.bytes;
      next.start();
    }
  }
}

/** Splits a list into batches within the limits, preserving its order. */
export function splitIntoBatches<T>(
  items: readonly T[],
  limits: BatchLimits,
  measureBytes: (item: T) => number,
): T[][] {
  const batches: T[][] = [];
  let batch: T[] | undefined;
  let batchBytes = 0;
  for (const item of items) {
    const size = measureBytes(item);
    if (!batch || batchBytes + size > limits.bytes || batch.length >= limits.count) {
      batch = [];
      batchBytes = 0;
      batches.push(batch);
    }
    batch.push(item);
    batchBytes += size;
  }
  return batches;
}

/** Estimates the size of an operation in a multi, erring on the high side. */
export function estimateOperationBytes(operation: MultiOp): number {
  const dataBytes = "data" in operation ? (operation.data?.length ?? 0) : 0;
  const acl = operation.kind === "create" ? (operation.acl ?? []) : [];
  const aclBytes = acl.reduce((sum, { id }) => sum + ACL_ENTRY_OVERHEAD_BYTES + id.length, 0);
  return OPERATION_OVERHEAD_BYTES + Buffer.byteLength(operation.path) + dataBytes + aclBytes;
}
