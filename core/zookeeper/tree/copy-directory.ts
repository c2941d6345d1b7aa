/**
 * Tracks one directory, that is, a znode with children, while `copy-visitor.ts` copies those children. Several workers may
 * share the children. The calls come in this order:
 *
 * 1. `markListed`, once, with the number of children.
 * 2. `markChildDone`, for each child.
 * 3. After the last child, the directory calls `onComplete`, so that its sequence counter and its ACL can be finished.
 */
import type { Directory } from "./frontier";
import { countChildrenEverCreated, type ZnodeMetadata } from "./read";

/** The number of children ever created below a znode, on each side. The next sequential child gets that number. */
export interface SequenceCounters {
  readonly source: number;
  readonly target: number;
}

/** Whether the copy has created a child on the target, has found it there, or has not copied it. */
export type ChildOutcome = "created" | "existed" | "skipped";

interface DirectoryToCopy extends Directory {
  /** Whether this run created the znode, in which case it has no children on the target yet. */
  readonly isNew: boolean;
  /** Gets the counters as they are once all children have been copied. */
  readonly onComplete: (sequence: SequenceCounters) => void;
}

export class CopyDirectory implements Directory {
  readonly path: string;
  readonly size: number;
  readonly isNew: boolean;
  private readonly onComplete: DirectoryToCopy["onComplete"];
  /** Undefined until the directory is listed. A directory that is never listed never completes. */
  private sequenceAtListing: SequenceCounters | undefined;
  private pendingChildren = 0;
  private createdChildren = 0;

  constructor({ path, size, isNew, onComplete }: DirectoryToCopy) {
    this.path = path;
    this.size = size;
    this.isNew = isNew;
    this.onComplete = onComplete;
  }

  markListed(childCount: number, sequence: SequenceCounters): void {
    this.sequenceAtListing = sequence;
    this.pendingChildren = childCount;
    this.completeIfDone();
  }

  markChildDone(outcome: ChildOutcome): void {
    if (outcome === "created") this.createdChildren++;
    this.pendingChildren--;
    this.completeIfDone();
  }

  private completeIfDone(): void {
    if (!this.sequenceAtListing || this.pendingChildren !== 0) return;
    const { source, target } = this.sequenceAtListing;
    // Each child that the copy has created has advanced the counter on the target.
    this.onComplete({ source, target: target + this.createdChildren });
  }
}

/** The parent of a root is only the starting point of the walk. It is neither listed nor copied. */
export function createRootParent(path: string): CopyDirectory {
  return new CopyDirectory({ path, size: 1, isNew: false, onComplete: () => undefined });
}

/** @param target undefined if the target did not have the znode before this copy */
export function getSequenceCounters(
  source: Pick<ZnodeMetadata, "stat">,
  target: Pick<ZnodeMetadata, "stat"> | undefined,
): SequenceCounters {
  return {
    source: countChildrenEverCreated(source.stat),
    target: target ? countChildrenEverCreated(target.stat) : 0,
  };
}
