/**
 * Decides where the znodes that the logs have created go in a merged snapshot (`znode-merger.ts`).
 *
 * A server only requires that a parent precedes its children (`DataTree.deserialize`), so most created znodes go last.
 * The exception is a created ephemeral, with those of its ancestors that were created too. These *early* znodes directly
 * follow their parent, depth first. `expected-tree.ts` later needs the parent of each ephemeral, and would otherwise have
 * to read the snapshot a second time to find it, while writes are paused.
 */
import { isCreated, type ChangedZnodes } from "./change-store";
import { getParentPath } from "./data-tree";

/** The number of znodes after which the caller may write its output. */
const ZNODES_PER_BATCH = 1_000;

export class CreatedZnodes {
  private readonly earlyZnodesByParent = new Map<string, Set<string>>();

  /** @param visit is called once with the path of each created znode */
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

  /** Visits the created znodes that are not early. Call this after the last znode of the snapshot. */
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
    for (let path = ephemeral; isCreated(this.changesByPath.get(path)); path = getParentPath(path)) {
      const parent = getParentPath(path);
      // A create always changes its parent too. So if the parent is missing here, the tree is merged by partition, and the
      // parent has been written long before, with another partition.
      if (!this.changesByPath.has(parent)) return;
      const siblings = this.earlyZnodesByParent.get(parent) ?? new Set<string>();
      this.earlyZnodesByParent.set(parent, siblings.add(path));
    }
  }

  private isEarly(path: string): boolean {
    return this.earlyZnodesByParent.get(getParentPath(path))?.has(path) ?? false;
  }
}
