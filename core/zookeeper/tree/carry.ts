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
import { childPath } from "./namespace";
import { TreeStopped } from "./errors";
import type { TreeWriter } from "./write";

export interface Unfinished {
  readonly path: string;
  /** The number of create/delete pairs that are needed. */
  readonly pairs: number;
  /** The ACL to set at the end. Undefined if the znode already has its final ACL. */
  readonly acl?: readonly Acl[];
}

interface Owed {
  readonly unfinished: Unfinished;
  unsent: number;
  unanswered: number;
}

const CHILD = "pulumi-zookeeper-sequence";
/** The size of a full batch. Smaller amounts of work are deferred until more accumulates. */
const PAIRS = 1_000;

export class Carrier {
  made = 0;
  private readonly owed: Owed[] = [];
  private unsent = 0;

  constructor(private readonly writer: TreeWriter) {}

  add(unfinished: Unfinished): void {
    if (unfinished.pairs === 0 && !unfinished.acl) return;
    this.owed.push({ unfinished, unsent: unfinished.pairs, unanswered: unfinished.pairs });
    // A znode that needs only its ACL counts as one pair, or else such znodes would accumulate here without limit.
    this.unsent += Math.max(1, unfinished.pairs);
  }

  get due(): boolean {
    return this.unsent >= PAIRS;
  }

  /** Runs one batch, or returns undefined if no batch is ready. @param full whether to run only a full batch */
  next(full: boolean): Promise<void> | undefined {
    if (this.unsent === 0 || (full && !this.due)) return undefined;
    return this.carry(this.take());
  }

  private take(): { readonly owed: Owed; readonly pairs: number }[] {
    const taken = [];
    for (let left = PAIRS; left > 0;) {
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

  private async carry(piece: readonly { readonly owed: Owed; readonly pairs: number }[]): Promise<void> {
    await this.writer.applyPairs(piece.flatMap(({ owed, pairs }) => repeat(owed.unfinished.path, pairs)));
    const finished: Unfinished[] = [];
    for (const { owed, pairs } of piece) {
      this.made += pairs;
      owed.unanswered -= pairs;
      if (owed.unanswered === 0) finished.push(owed.unfinished);
    }
    await Promise.all(finished.flatMap(({ path, acl }) => (acl ? [this.writer.setAcl(path, acl)] : [])));
  }
}

/** @throws TreeStoppedError if a client's znode has the name of the temporary child */
export function refuseTakenName(parent: string, children: readonly string[]): void {
  if (!children.includes(CHILD)) return;
  throw new TreeStopped({
    code: "tree-counter-name-taken",
    where: childPath(parent, CHILD),
    found: "a znode of this name",
    expected: "the name to be free: the copy creates and deletes it to carry sequence counters",
    fix: "Check that no application uses it. Delete it on both sides if none does, and run the same command again.",
  });
}

function repeat(parent: string, pairs: number): (readonly [MultiOp, MultiOp])[] {
  const path = childPath(parent, CHILD);
  const pair = [
    { kind: "create", path, data: null },
    { kind: "delete", path },
  ] as const;
  return Array.from({ length: pairs }, () => pair);
}
