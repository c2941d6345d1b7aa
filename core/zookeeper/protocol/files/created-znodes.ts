/**
 * Decides where the znodes that the logs have created go in a merged snapshot (`znode-merger.ts`).
 *
 * A server only requires that a parent precedes its children (`DataTree.deserialize`), so most created znodes go last. The
 * exception is a created ephemeral, with those of its ancestors that were created too. These *early* znodes directly follow their
 * parent. Suppose that the snapshot has /a and /b, and that the logs create /a/plain, /a/locks and the ephemeral /a/locks/e:
 *
 *     /a            from the snapshot
 *     /a/locks      early
 *     /a/locks/e    early
 *     /b            from the snapshot
 *     /a/plain      last
 *
 * This order helps `expected-tree.ts`, which reads the merged snapshot while writes are paused, and needs the parent of each
 * ephemeral. That reader remembers only the latest znode at each depth. If the parent is not among those, it has to read the whole
 * snapshot a second time.
 */
import { getParentPath } from "./data-tree";
import { isCreated, type ChangedZnodes } from "./znode-changes";

const ZNODES_PER_BATCH = 1_000;

export class CreatedZnodes {
  private readonly earlyZnodesByParent = new Map<string, Set<string>>();

  /**
   * @param changesByPath the changes of the whole tree. A large tree is merged in parts instead, each of which has only paths of
   *   one depth. No znode is in the same part as its parent then, so none is early
   * @param visit is called once with the path of each created znode
   */
  constructor(
    private readonly changesByPath: ChangedZnodes,
    private readonly visit: (path: string) => void,
  ) {
    for (const [path, changes] of changesByPath) {
      if (changes?.ephemeralOwner !== undefined) this.markEarlyWithAncestors(path);
    }
  }

  /** Visits the early znodes below a znode of the snapshot. Call this directly after that znode has been written. */
  visitEarlyDescendants(parent: string): void {
    const stack = [...(this.earlyZnodesByParent.get(parent) ?? [])];
    for (let path = stack.pop(); path !== undefined; path = stack.pop()) {
      this.visit(path);
      for (const child of this.earlyZnodesByParent.get(path) ?? []) stack.push(child);
    }
  }

  /**
   * Visits the created znodes that are not early. Call this after the last znode of the snapshot. It yields after each batch, so
   * that the caller can write its output instead of buffering all of it.
   */
  *visitRest(): Generator<void, void, void> {
    let count = 0;
    for (const [path, changes] of this.changesByPath) {
      if (!isCreated(changes) || this.isEarly(path)) continue;
      this.visit(path);
      count++;
      if (count % ZNODES_PER_BATCH === 0) yield;
    }
  }

  private markEarlyWithAncestors(ephemeral: string): void {
    let path = ephemeral;
    while (isCreated(this.changesByPath.get(path))) {
      const parent = getParentPath(path);
      // A create changes the parent too. So the parent lacks an entry only if it is in another part, which is already written.
      const isParentInThisPart = this.changesByPath.has(parent);
      if (!isParentInThisPart) return;
      this.earlyZnodesByParent.getOrInsertComputed(parent, () => new Set()).add(path);
      path = parent;
    }
  }

  private isEarly(path: string): boolean {
    return this.earlyZnodesByParent.get(getParentPath(path))?.has(path) ?? false;
  }
}
