/**
 * Proves that a snapshot reflects nothing after the point of a backup. Unlike a digest, this works before 3.6,
 * and whatever the server's charset is.
 *
 * A snapshot is written while transactions commit. A later create or setData leaves its zxid in the tree, but two kinds
 * of change leave none: a setACL, and the deletion of a znode whose parent was already written. So we read on in the logs
 * until the snapshot was certainly complete, and look for the effects of these changes in the merged tree.
 */
import { listTxnChanges, type Txn } from "../protocol/files/txn";
import type { ZnodeView } from "../protocol/files/znode";
import { CannotMergeError } from "../protocol/files/znode-changes";

/** The first change of a znode after the point of the backup that would leave no zxid in the tree. */
type TracelessChange = { readonly kind: "delete" } | { readonly kind: "setACL"; readonly version: number };

/** Checks one pass over the merged tree. */
export interface LaterChangeCheck {
  onNode(node: ZnodeView): void;
  /** Call this after the last znode. @throws CannotMergeError if the tree shows a later change */
  finish(): void;
}

export class LaterChanges {
  /** By path, for the znodes that existed at the point of the backup. The root is `""`, as in a snapshot. */
  private readonly firstChanges = new Map<string, TracelessChange>();
  private readonly createdLater = new Set<string>();

  /** Adds the next transaction after the point of the backup. */
  add(file: string, txn: Txn): void {
    for (const change of listTxnChanges(file, txn)) {
      const path = change.path === "/" ? "" : change.path;
      if (change.kind === "create") this.createdLater.add(path);
      if (this.createdLater.has(path) || this.firstChanges.has(path)) continue;
      if (change.kind === "delete") this.firstChanges.set(path, { kind: "delete" });
      if (change.kind === "setACL") this.firstChanges.set(path, { kind: "setACL", version: change.version });
    }
  }

  /** Each of the changed znodes must appear in the tree, and as it was before its change. */
  startCheck(): LaterChangeCheck {
    const unconfirmed = new Map(this.firstChanges);
    return {
      onNode(node) {
        // Avoid decoding the path when nothing is left to look for.
        if (unconfirmed.size === 0) return;
        const change = unconfirmed.get(node.path);
        if (change && precedesChange(node, change)) unconfirmed.delete(node.path);
      },
      finish() {
        const [path] = unconfirmed.keys();
        if (path !== undefined)
          throw new CannotMergeError(`it already reflects a later change of ${path || "/"}`);
      },
    };
  }
}

function precedesChange(node: ZnodeView, change: TracelessChange): boolean {
  if (change.kind === "delete") return true;
  // Versions wrap around as 32-bit integers.
  return ((change.version - node.stat.aversion) | 0) > 0;
}
