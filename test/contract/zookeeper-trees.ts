/** Compares the trees of two ensembles znode by znode: everything that a client can see, except zxids and times. */
import { crc32 } from "node:zlib";
import type { SnapshotVisitor } from "../../core/zookeeper/protocol/files/snapshot";
import type { ZnodeView } from "../../core/zookeeper/protocol/files/znode";
import { findLeaderPeer, type Peer } from "../../core/zookeeper/relay/peers";
import { readServedTree } from "../../core/zookeeper/relay/served-tree";

export interface Tree {
  /** A description of each znode, by path. */
  readonly znodes: ReadonlyMap<string, string>;
  /** Paths in the order of their last change. */
  readonly order: readonly string[];
}

export async function readComparableTree({ servers }: { readonly servers: readonly Peer[] }): Promise<Tree> {
  const leader = await findLeaderPeer(servers);
  if (!leader) throw new Error("no leader");
  const reader = new TreeReader();
  await readServedTree(leader.peer, reader);
  return reader.buildTree();
}

/** Describes up to ten differences between the trees. */
export function listDifferences(before: Tree, after: Tree): string[] {
  const paths = new Set([...before.znodes.keys(), ...after.znodes.keys()]);
  const differing = [...paths].filter((path) => before.znodes.get(path) !== after.znodes.get(path));
  const lines = differing.map((path) => `${path}: ${before.znodes.get(path)} → ${after.znodes.get(path)}`);
  const mismatch = before.order.findIndex((path, index) => path !== after.order[index]);
  if (mismatch >= 0)
    lines.push(`changed in another order: ${before.order[mismatch]}, ${after.order[mismatch]}`);
  return lines.slice(0, 10);
}

class TreeReader implements SnapshotVisitor {
  private readonly acls = new Map([[-1, "open"]]);
  private readonly znodes = new Map<string, string>();
  private readonly changed: { readonly path: string; readonly mzxid: bigint }[] = [];

  onAcl(key: number, list: Buffer): void {
    this.acls.set(key, list.equals(OPEN_ACL_BYTES) ? "open" : String(crc32(list)));
  }

  onNode(node: ZnodeView): void {
    const { path, data, stat } = node;
    // Skip /zookeeper, which holds the ensemble's own server list and internal data and is expected to differ.
    if (path.startsWith("/zookeeper")) return;
    const { version, cversion, aversion, ephemeralOwner, mzxid } = stat;
    const content = data === null ? "null" : `${data.length} bytes ${crc32(data)}`;
    const counts = `version ${version}, cversion ${cversion}, aversion ${aversion}`;
    this.znodes.set(
      path,
      `${content}, ${counts}, owner ${ephemeralOwner}, ACL ${this.acls.get(node.aclKey)}`,
    );
    if (path !== "") this.changed.push({ path, mzxid });
  }

  buildTree(): Tree {
    this.changed.sort((a, b) =>
      a.mzxid === b.mzxid ? (a.path < b.path ? -1 : 1) : a.mzxid < b.mzxid ? -1 : 1,
    );
    return { znodes: this.znodes, order: this.changed.map(({ path }) => path) };
  }
}

/** The serialized ACL that grants all permissions to world:anyone. */
const OPEN_ACL_BYTES = Buffer.from("000000010000001f00000005776f726c6400000006616e796f6e65", "hex");
