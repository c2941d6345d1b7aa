/**
 * Puts a new membership into /zookeeper/config while a snapshot is rewritten (`snapshot-rewriter.ts`).
 *
 * A leader serves that znode as it has loaded it. Only a server that syncs by snapshot overwrites it with its own
 * configuration (`Learner.syncWithLeader`). So the snapshot must already have the right content, and a tree of 3.4, which
 * lacks the znode, must get it.
 *
 * | the membership | if the input has the znode | if the input lacks it |
 * | -------------- | -------------------------- | --------------------- |
 * | undefined      | it is kept                 | nothing is added      |
 * | empty          | it is emptied              | nothing is added      |
 * | any other text | its data is replaced       | it is added           |
 */
import { encodeZnode } from "./encode-znode";
import { encodeInt } from "./jute-stream";
import { ZnodeView } from "./znode";

const CONFIG_PATH = Buffer.from("/zookeeper/config");

export function isConfigZnode(node: ZnodeView): boolean {
  return node.pathLength === CONFIG_PATH.length && node.pathBytes.equals(CONFIG_PATH);
}

export class ConfigZnode {
  /** The znode's data in the input. Undefined if the input has none. */
  membershipBefore: string | undefined;
  private isInInput = false;

  constructor(private readonly membership: string | undefined) {}

  /** Whether the znode will be added if the input turns out to lack it. */
  get mayBeAdded(): boolean {
    return Boolean(this.membership);
  }

  /** Takes the input's znode. @returns the znode to write, which is the same view if it is kept */
  rewrite(node: ZnodeView): ZnodeView {
    this.isInInput = true;
    this.membershipBefore = node.data?.toString();
    if (this.membership === undefined) return node;
    return copyZnodeWithData(node, Buffer.from(this.membership));
  }

  /**
   * Call this after the input's last znode. Like `DataTree.addConfigNode`, it leaves the parent's stat alone. Digests
   * exclude the znode itself, so the tree's digest does not change.
   * @param aclKey the key of a read-only ACL, because whoever may write the znode may reconfigure the ensemble (ZOOKEEPER-2014)
   * @returns the znode to add, if any
   */
  createIfMissing(aclKey: number): ZnodeView | undefined {
    const { membership } = this;
    if (this.isInInput || !membership) return undefined;
    return encodeZnode({ path: CONFIG_PATH.toString(), data: Buffer.from(membership), aclKey });
  }
}

function copyZnodeWithData({ buffer, start, pathEnd, dataEnd, end }: ZnodeView, data: Buffer): ZnodeView {
  const record = [
    buffer.subarray(start, pathEnd),
    encodeInt(data.length),
    data,
    buffer.subarray(dataEnd, end),
  ];
  const copy = new ZnodeView();
  copy.moveTo(Buffer.concat(record), 0);
  return copy;
}
