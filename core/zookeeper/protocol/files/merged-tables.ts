/**
 * The two tables that precede the znodes in a snapshot, the sessions and the ACL lists, as they are after the later
 * transactions (`merge-snapshot.ts`). "Stored" means read from the snapshot. A znode refers to its ACL list by a key, so
 * each list that only the logs have gets a new key, above the stored ones.
 */
import { encodeInt } from "./jute-stream";
import type { LogChanges } from "./log-changes";
import type { MergeCorrections } from "./merge-corrections";
import type { SnapshotVisitor } from "./snapshot";
import { ACL_KEY_BYTES, OPEN_ACL_KEY, type ZnodeView } from "./znode";
import { CannotMergeError, type ChangedZnodes } from "./znode-changes";

/** The timeout of a session that is added for orphaned ephemerals. */
const ORPHAN_SESSION_TIMEOUT_MS = 30_000;
/** A null ACL list, which counts as the open ACL (`ReferenceCountedACLCache.convertAcls`). */
const NULL_ACL = encodeInt(-1).toString("latin1");

export class MergedTables {
  /** The open sessions, with their timeouts in milliseconds. */
  private readonly sessions: Map<bigint, number>;
  /** The encoded ACL lists by key, and the reverse. */
  private readonly aclLists = new Map<number, string>();
  private readonly aclKeys = new Map<string, number>();
  private lastStoredAclKey = 0;
  private addedAcls = 0;

  constructor(
    private readonly changes: LogChanges,
    private readonly corrections: MergeCorrections,
  ) {
    this.sessions = new Map(changes.sessions.opened);
  }

  addStoredSession(id: bigint, timeoutMs: number): void {
    if (!this.changes.sessions.closed.has(id) && !this.sessions.has(id)) this.sessions.set(id, timeoutMs);
  }

  addStoredAcl(key: number, list: Buffer): void {
    this.lastStoredAclKey = Math.max(this.lastStoredAclKey, key);
    this.addAcl(key, list.toString("latin1"));
  }

  /** Gives a key to each list that these znodes use. Call it after the last {@link addStoredAcl}. */
  addAclsUsedBy(znodes: ChangedZnodes): void {
    for (const znode of znodes.values()) {
      const list = znode?.acl ?? NULL_ACL;
      if (list === NULL_ACL || this.aclKeys.has(list)) continue;
      this.addedAcls++;
      this.addAcl(this.lastStoredAclKey + this.addedAcls, list);
    }
  }

  hasSession(id: bigint): boolean {
    return this.sessions.has(id) || this.corrections.orphans.has(id);
  }

  findAclKey(list: string | undefined): number {
    return this.aclKeys.get(list ?? NULL_ACL) ?? OPEN_ACL_KEY;
  }

  /**
   * Returns the ACL key of a znode from the snapshot. A key that the snapshot's own table lacks may since have been given
   * to another list, so it must not be passed on.
   * @throws CannotMergeError for such a key
   */
  requireStoredAclKey(node: ZnodeView): number {
    const { aclKey } = node;
    if (aclKey === OPEN_ACL_KEY) return aclKey;
    const isStoredKey = aclKey <= this.lastStoredAclKey && this.aclLists.has(aclKey);
    if (isStoredKey) return aclKey;
    throw new CannotMergeError(`the ACL of ${node.path || "/"} is neither in the snapshot nor in the logs`);
  }

  /** Passes both tables to the visitor, in the order of a snapshot. */
  visit(visitor: SnapshotVisitor): void {
    const { sessions, aclLists } = this;
    for (const id of this.corrections.orphans.keys()) sessions.set(id, ORPHAN_SESSION_TIMEOUT_MS);
    visitor.onSessionCount?.(sessions.size);
    for (const [id, timeoutMs] of sessions) visitor.onSession?.(id, timeoutMs);
    visitor.onAclCount?.(aclLists.size);
    for (const [key, list] of aclLists) {
      const record = Buffer.alloc(ACL_KEY_BYTES + list.length);
      record.writeBigInt64BE(BigInt(key));
      record.write(list, ACL_KEY_BYTES, "latin1");
      visitor.onAcl?.(key, record.subarray(ACL_KEY_BYTES), record);
    }
  }

  private addAcl(key: number, list: string): void {
    this.aclLists.set(key, list);
    this.aclKeys.set(list, key);
  }
}
