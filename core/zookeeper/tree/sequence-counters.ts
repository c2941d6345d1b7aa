/**
 * Raises a parent's sequence counter to the value on the source. The counter cannot be set, so we create and delete one
 * child as often as needed. If a client got the same number twice, it would take another client's place in a lock or a
 * queue.
 *
 * Each create and its delete are in one multi. So a copy that is killed leaves none of these children behind, and a
 * watcher sees none. A parent's final ACL is set after its create/delete pairs, because that ACL may forbid further
 * creates.
 */
import type { Acl, MultiOp } from "../protocol/client";
import { TreeStoppedError } from "./errors";
import { joinChildPath } from "./namespace";
import type { TreeWriter } from "./write";

export interface CounterAdjustment {
  readonly path: string;
  /** The number of create/delete pairs that are needed. */
  readonly pairs: number;
  /** The ACL to set at the end. Undefined if the znode already has its final ACL. */
  readonly acl?: readonly Acl[];
}

interface PendingAdjustment {
  readonly unfinished: CounterAdjustment;
  unsent: number;
  unanswered: number;
}

const TEMPORARY_CHILD_NAME = "pulumi-zookeeper-sequence";
/** The size of a full batch. Smaller amounts of work are deferred until more accumulates. */
const PAIRS_PER_BATCH = 1_000;

export class CounterAdvancer {
  pairsApplied = 0;
  private readonly owed: PendingAdjustment[] = [];
  private unsent = 0;

  constructor(private readonly writer: TreeWriter) {}

  add(unfinished: CounterAdjustment): void {
    if (unfinished.pairs === 0 && !unfinished.acl) return;
    this.owed.push({ unfinished, unsent: unfinished.pairs, unanswered: unfinished.pairs });
    // A znode that needs only its ACL counts as one pair, or else such znodes would accumulate here without limit.
    this.unsent += Math.max(1, unfinished.pairs);
  }

  get hasFullBatch(): boolean {
    return this.unsent >= PAIRS_PER_BATCH;
  }

  /** Runs one batch, or returns undefined if no batch is ready. @param full whether to run only a full batch */
  runNextBatch(full: boolean): Promise<void> | undefined {
    if (this.unsent === 0 || (full && !this.hasFullBatch)) return undefined;
    return this.applyBatch(this.takeBatch());
  }

  private takeBatch(): { readonly owed: PendingAdjustment; readonly pairs: number }[] {
    const taken = [];
    for (let left = PAIRS_PER_BATCH; left > 0;) {
      const owed = this.owed.at(-1);
      if (!owed) break;
      const pairs = Math.min(owed.unsent, left);
      owed.unsent -= pairs;
      if (owed.unsent === 0) this.owed.pop();
      taken.push({ owed, pairs });
      const weight = owed.unfinished.pairs === 0 ? 1 : pairs;
      left -= weight;
      this.unsent -= weight;
    }
    return taken;
  }

  private async applyBatch(
    batch: readonly { readonly owed: PendingAdjustment; readonly pairs: number }[],
  ): Promise<void> {
    await this.writer.applyOperationPairs(
      batch.flatMap(({ owed, pairs }) => buildCreateDeletePairs(owed.unfinished.path, pairs)),
    );
    const finished: CounterAdjustment[] = [];
    for (const { owed, pairs } of batch) {
      this.pairsApplied += pairs;
      owed.unanswered -= pairs;
      if (owed.unanswered === 0) finished.push(owed.unfinished);
    }
    await Promise.all(finished.flatMap(({ path, acl }) => (acl ? [this.writer.setAcl(path, acl)] : [])));
  }
}

/** @throws TreeStoppedError if a client's znode has the name of the temporary child */
export function checkTemporaryNameIsFree(parent: string, children: readonly string[]): void {
  if (!children.includes(TEMPORARY_CHILD_NAME)) return;
  throw new TreeStoppedError({
    code: "tree-counter-name-taken",
    where: joinChildPath(parent, TEMPORARY_CHILD_NAME),
    message:
      "a znode of this name exists. The copy uses that name for a temporary znode, with which it restores the parent's counter for sequential znodes.",
    fix: "Check that no application uses it. Delete it on both sides if none does, and run the same command again.",
  });
}

function buildCreateDeletePairs(parent: string, pairs: number): (readonly [MultiOp, MultiOp])[] {
  const path = joinChildPath(parent, TEMPORARY_CHILD_NAME);
  const pair = [
    { kind: "create", path, data: null },
    { kind: "delete", path },
  ] as const;
  return Array.from({ length: pairs }, () => pair);
}
