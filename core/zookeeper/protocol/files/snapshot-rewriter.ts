/**
 * Turns the sessions, ACLs and znodes of a tree into the bytes of a new snapshot. `rewrite-snapshot.ts` feeds it and
 * streams its output. On the way, it makes the changes that the servers which will load the snapshot need:
 * - Sessions get other timeouts, or are left out together with their ephemerals.
 * - Kinds of znodes that those servers do not support become persistent.
 * - TTL znodes of 3.5.3 get the marker that later releases use.
 * - /zookeeper/config gets a new membership, and is added if it is missing (`config-znode.ts`).
 *
 * The output has the oldest layout, which ends with the tree and which every version reads. Later versions add data after
 * the tree, and it depends on a server's settings whether the server reads that data (`snapshot.ts`).
 */
import { BrokenFileError } from "./broken-file";
import { ConfigZnode, isConfigZnode } from "./config-znode";
import { InputDigest, type TreeDigests } from "./input-digest";
import { encodeInt } from "./jute-stream";
import { READ_ONLY_ACL, RewrittenAclTable } from "./rewritten-acl-table";
import { SealedOutput } from "./sealed-output";
import { SESSION_BYTES, type SnapshotVisitor } from "./snapshot";
import { TreeSummarizer, type TreeSummary } from "./tree-summary";
import { StatOffset, ZnodeView, type ZnodeKind } from "./znode";

export interface RewriteOptions {
  /**
   * Kinds of znodes that the servers would delete when they load the snapshot, which would also cut off their children.
   * We write them as persistent znodes instead. They keep their data, but are no longer deleted automatically.
   * @default none
   */
  readonly asPersistent?: ReadonlySet<ZnodeKind>;
  /** The new content of /zookeeper/config. A tree without that znode gets it, unless the content is empty. @default its old content */
  readonly membership?: string;
  /** Maps each session's timeout, in milliseconds. @default timeouts are unchanged */
  readonly mapSessionTimeout?: (timeoutMs: number) => number;
  /** Leaves out every session and its ephemerals. @default false */
  readonly endsSessions?: boolean;
}

export interface RewriteResult {
  /** Describes the tree as written. */
  readonly written: TreeSummary;
  /** Describes the sessions and ephemerals that were left out because of `endsSessions`. */
  readonly omitted: TreeSummary;
  /** The digests of the input tree, before znodes were changed or left out. Compare these with the digest in the server's log. */
  readonly input: TreeDigests;
  /** Znodes that were made persistent. */
  readonly madePersistent: number;
  /** The old content of /zookeeper/config. Undefined if there is no such znode, as before 3.5. */
  readonly membershipBefore: string | undefined;
}

/** The first byte of a TTL znode's ephemeralOwner (`EphemeralType`). */
const TTL_MARK = 0xff;

/**
 * A visitor that rewrites one snapshot. Call {@link takeOutput} periodically for the output so far, and once more after
 * {@link finish}.
 */
export class SnapshotRewriter implements SnapshotVisitor {
  private readonly output = new SealedOutput();
  private readonly aclTable = new RewrittenAclTable();
  private readonly configZnode: ConfigZnode;
  /** True from the start of the input's ACL table until the table is written. */
  private isCollectingAcls = false;

  // What the result reports.
  private readonly writtenTree = new TreeSummarizer();
  private readonly omittedTree = new TreeSummarizer();
  private readonly inputDigest = new InputDigest();
  private madePersistent = 0;

  constructor(
    private readonly file: string,
    private readonly options: RewriteOptions,
  ) {
    this.configZnode = new ConfigZnode(options.membership);
  }

  onSessionCount(sessions: number): void {
    this.output.append(encodeInt(this.options.endsSessions ? 0 : sessions));
  }

  onSession(id: bigint, timeoutMs: number): void {
    if (this.options.endsSessions) return this.omittedTree.onSession();
    this.writtenTree.onSession();
    const session = Buffer.alloc(SESSION_BYTES);
    session.writeBigInt64BE(id);
    session.writeInt32BE(this.options.mapSessionTimeout?.(timeoutMs) ?? timeoutMs, 8);
    this.output.append(session);
  }

  /** The count is not written yet, because the table may get one more list. */
  onAclCount(): void {
    this.isCollectingAcls = true;
  }

  onAcl(key: number, list: Buffer, record: Buffer): void {
    this.writtenTree.onAcl(key, list);
    this.aclTable.addFromInput(key, list, record);
  }

  onNode(original: ZnodeView): void {
    // The first znode shows that the ACL table is complete.
    if (this.isCollectingAcls) this.writeAclTable();
    if (this.options.endsSessions && original.kind === "ephemeral") return this.omittedTree.onNode(original);
    const node = this.adaptZnode(original);
    if (!this.aclTable.isKeyInInput(node.aclKey)) throw this.createMissingAclError(node);
    this.writeZnode(node);
    if (node !== original) this.inputDigest.recordReplacement(original, node);
  }

  /** Ends the tree, and appends the seal. */
  finish(): void {
    if (this.isCollectingAcls) this.writeAclTable();
    this.addConfigZnodeIfMissing();
    this.output.seal();
  }

  /** Removes and returns the output produced so far. */
  takeOutput(): Buffer {
    return this.output.take();
  }

  result(): RewriteResult {
    const written = this.writtenTree.result();
    const omitted = this.omittedTree.result();
    return {
      written,
      omitted,
      input: this.inputDigest.compute(written, omitted),
      madePersistent: this.madePersistent,
      membershipBefore: this.configZnode.membershipBefore,
    };
  }

  private writeAclTable(): void {
    // If /zookeeper/config has to be added, it needs a read-only ACL. We learn that only after the last znode, when the
    // table has long been written. So the list is added as a precaution, and a server discards it if it is unused.
    if (this.configZnode.mayBeAdded && this.aclTable.readOnlyKey === undefined) {
      const key = this.aclTable.addReadOnlyAcl();
      this.writtenTree.onAcl(key, READ_ONLY_ACL);
    }
    this.output.append(this.aclTable.takeEncoded());
    this.isCollectingAcls = false;
  }

  /** @returns the same view if nothing has to change */
  private adaptZnode(node: ZnodeView): ZnodeView {
    if (isConfigZnode(node)) return this.configZnode.rewrite(node);
    if (node.kind === "persistent") return node;
    if (this.options.asPersistent?.has(node.kind)) {
      this.madePersistent++;
      return copyZnodeWithOwner(node, (owner) => owner.fill(0));
    }
    // Only servers that emulate 3.5.3 recognize that release's TTL marker, so it is replaced with the current marker.
    if (node.kind === "ttl353") return copyZnodeWithOwner(node, (owner) => owner.writeUInt8(TTL_MARK));
    return node;
  }

  private writeZnode(node: ZnodeView): void {
    this.writtenTree.onNode(node);
    this.output.appendZnode(node);
  }

  private addConfigZnodeIfMissing(): void {
    const { readOnlyKey } = this.aclTable;
    if (readOnlyKey === undefined) return;
    const node = this.configZnode.createIfMissing(readOnlyKey);
    if (node) this.writeZnode(node);
  }

  private createMissingAclError({ aclKey, path }: ZnodeView): BrokenFileError {
    return new BrokenFileError({
      file: this.file,
      kind: "bad-structure",
      offset: this.output.takenBytes,
      found: `ACL key ${aclKey} of ${path}, which is not in the file`,
      expected: "a key in the file",
    });
  }
}

/**
 * Changes the owner in a copy of the record, because the input's checksum is still computed over the original bytes.
 */
function copyZnodeWithOwner(
  { buffer, start, end }: ZnodeView,
  change: (ephemeralOwner: Buffer) => void,
): ZnodeView {
  const copy = new ZnodeView();
  const record = Buffer.from(buffer.subarray(start, end));
  copy.moveTo(record, 0);
  change(record.subarray(copy.statStart + StatOffset.ephemeralOwner, copy.statStart + StatOffset.pzxid));
  return copy;
}
