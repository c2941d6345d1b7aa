/**
 * Dumps every znode of a snapshot as plain data, so that tests can inspect or compare snapshots znode by znode.
 *
 * This is much slower than `tree-summary.ts`, but shows where two trees differ. Sort two dumps before comparing them,
 * because a server writes children in the order of its hash tables.
 */
import { createHash } from "node:crypto";
import { walkSnapshot, type SnapshotVisitor } from "../../../../core/zookeeper/protocol/files/snapshot";
import type { Bytes } from "../../../../core/zookeeper/protocol/files/jute-stream";
import type { StatPersisted, ZnodeKind, ZnodeView } from "../../../../core/zookeeper/protocol/files/znode";

export interface Acl {
  readonly perms: number;
  readonly scheme: string;
  readonly id: string;
}

export interface DumpedZnode {
  /** The znode's path. The root is `/`. */
  readonly path: string;
  readonly kind: ZnodeKind;
  /** Hex SHA-256. null if the znode's data is null. */
  readonly dataSha256: string | null;
  readonly dataBytes: number;
  /** Undefined if the snapshot lacks the znode's ACL list. */
  readonly acl: readonly Acl[] | undefined;
  readonly stat: StatPersisted;
}

/**
 * @throws BrokenFileError if the snapshot is damaged, in which case the znodes already yielded cannot be trusted either
 */
export async function* dumpSnapshot(file: string, bytes: Bytes): AsyncGenerator<DumpedZnode, void, void> {
  const dump = new Dump();
  for await (const _ of walkSnapshot(file, bytes, dump)) yield* dump.nodes.splice(0);
  yield* dump.nodes.splice(0);
}

class Dump implements SnapshotVisitor {
  readonly nodes: DumpedZnode[] = [];
  private readonly acls = new Map<number, readonly Acl[]>([
    [-1, [{ perms: 31, scheme: "world", id: "anyone" }]],
  ]);

  onAcl(key: number, list: Buffer): void {
    this.acls.set(key, decodeAcls(list));
  }

  onNode(node: ZnodeView): void {
    const data = node.data;
    this.nodes.push({
      path: node.path || "/",
      kind: node.kind,
      dataSha256: data && createHash("sha256").update(data).digest("hex"),
      dataBytes: node.dataBytes,
      acl: this.acls.get(node.aclKey),
      stat: node.stat,
    });
  }
}

/** Decodes an ACL list without bounds checks, because the snapshot reader has already validated its lengths. */
function decodeAcls(list: Buffer): readonly Acl[] {
  const acls: Acl[] = [];
  let offset = 4;
  const readString = (): string => {
    const start = offset + 4;
    offset = start + Math.max(0, list.readInt32BE(offset));
    return list.toString("utf8", start, offset);
  };
  for (let left = list.readInt32BE(); left > 0; left--) {
    const perms = list.readInt32BE(offset);
    offset += 4;
    acls.push({ perms, scheme: readString(), id: readString() });
  }
  return acls;
}
