/**
 * Every znode of a snapshot as plain data, to look at it or to compare two snapshots znode by znode.
 *
 * This is much slower than a summary. Sort two dumps before you compare them, because a server writes children in the
 * order of its hash tables. To find out whether two trees are equal, use `tree-summary.ts`. To find out where they
 * differ, use this.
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
  /** `/` is the root. */
  readonly path: string;
  readonly kind: ZnodeKind;
  /** Hex SHA-256. null if the znode's data is null. */
  readonly dataSha256: string | null;
  readonly dataBytes: number;
  /** undefined if the file lacks the list. */
  readonly acl: readonly Acl[] | undefined;
  readonly stat: StatPersisted;
}

/** @throws BrokenFile where the snapshot stops making sense. Do not trust the znodes before that place either */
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

/** The reader has measured the list already, so every length in it is valid. */
function decodeAcls(list: Buffer): readonly Acl[] {
  const acls: Acl[] = [];
  let at = 4;
  const string = (): string => {
    const start = at + 4;
    at = start + Math.max(0, list.readInt32BE(at));
    return list.toString("utf8", start, at);
  };
  for (let left = list.readInt32BE(); left > 0; left--) {
    const perms = list.readInt32BE(at);
    at += 4;
    acls.push({ perms, scheme: string(), id: string() });
  }
  return acls;
}
