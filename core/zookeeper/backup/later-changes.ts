/**
 * Proves that a snapshot reflects nothing after the point of a backup. Unlike a digest, this works before 3.6,
 * and whatever the server's charset is.
 *
 * A snapshot is written while transactions commit. A later create or setData leaves its zxid in the tree, but two kinds
 * of change leave none: a setACL, and the deletion of a znode whose parent was already written. So we read on in the logs
 * until the snapshot was certainly complete, and look for the effects of these changes in the merged tree.
 */
import { CannotMergeError } from "../protocol/files/log-changes";
import { listTxnChanges, type Txn } from "../protocol/files/txn";
import type { ZnodeView } from "../protocol/files/znode";

export class LaterChanges {
  /** The znodes that existed at the point of the backup and changed later, each with the first later ACL version. */
  private readonly nextAclVersions = new Map<string, number>();
  private readonly created = new Set<string>();

  /** Adds the next transaction after the point of the backup. */
  add(file: string, txn: Txn): void {
    for (const change of listTxnChanges(file, txn)) {
      const path = change.path === "/" ? "" : change.path;
      if (change.kind === "create") this.created.add(path);
      if (change.kind === "setData" || this.created.has(path) || this.nextAclVersions.has(path)) continue;
      this.nextAclVersions.set(path, change.kind === "setACL" ? change.version : Infinity);
    }
  }

  /** Starts the check of one pass over the merged tree. `finish` throws a CannotMergeError if a later change shows. */
  startCheck(): { onNode(node: ZnodeView): void; finish(): void } {
    const unconfirmed = new Map(this.nextAclVersions);
    return {
      onNode(node) {
        const nextAclVersion = unconfirmed.size > 0 ? unconfirmed.get(node.path) : undefined;
        if (nextAclVersion === undefined) return;
        // Versions wrap around as 32-bit integers.
        if (nextAclVersion === Infinity || ((nextAclVersion - node.stat.aversion) | 0) > 0)
          unconfirmed.delete(node.path);
      },
      finish() {
        for (const path of unconfirmed.keys())
          throw new CannotMergeError(`it already reflects a later change of ${path || "/"}`);
      },
    };
  }
}
