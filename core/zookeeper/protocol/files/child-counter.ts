/**
 * What happens when a znode has had 2^31 − 1 children. Its `cversion` is a 32-bit int that counts the creates of its children, and
 * each create logs the parent's new value. The releases then differ, with MAX = 2^31 − 1 and MIN = −2^31:
 *
 * | release    | the counter | values that further creates log | value in the server's tree |
 * | ---------- | ----------- | ------------------------------- | -------------------------- |
 * | before 3.6 | `wraps`     | MIN, MIN + 1, MIN + 2, …        | the last logged value      |
 * | from 3.6   | `saturates` | MIN, MIN, MIN + 1, MIN, …       | stays at MAX               |
 *
 * From 3.6 on, the tree ignores a value that is not higher than the one that it has. But the leader still computes the logged
 * value as if the counter wrapped: it adds one to the tree's value for each create in flight (`PrepRequestProcessor`). So the logged
 * values stay near MIN, and depend on timing. The digests that this leader logs then describe a tree that no server has.
 */
import type { TreeChange } from "./txn";

export type ChildCounter = "wraps" | "saturates";

const LOWEST_INT32 = -(2 ** 31);
/** A leader never has nearly this many creates in flight. */
const MAX_PIPELINED_CREATES = 2 ** 24;

/**
 * Whether this is a create that logs a `cversion` near MIN. That holds for every create after a counter has saturated, and for
 * the first 2^24 creates after a counter has wrapped.
 */
export function mayHaveOverflowedCounter(change: TreeChange): boolean {
  if (change.kind !== "create" || change.parentCversion === undefined) return false;
  return change.parentCversion < LOWEST_INT32 + MAX_PIPELINED_CREATES;
}

/** Follows a server's logs to learn how its counters overflow, whether one has, and so whether its digests can be trusted. */
export class OverflowTracker {
  /** The path of the first znode whose counter has overflowed, if any. */
  firstParent: string | undefined;
  private lastLoggedDigest: string | undefined;

  /** @param childCounter the assumed behaviour, until the logs show the real one */
  constructor(public childCounter: ChildCounter) {}

  /** @param digest the digest of the tree that a successful transaction carries, or undefined if it has none */
  noteDigest(digest: string | undefined): void {
    this.lastLoggedDigest = digest;
    // Digests and the saturating counter both came with 3.6.
    if (digest !== undefined) this.childCounter = "saturates";
  }

  /** @param parentPath `""` for the root */
  noteCreate(create: TreeChange, parentPath: string): void {
    if (mayHaveOverflowedCounter(create)) this.firstParent ??= parentPath || "/";
  }

  /** The digest of the last successful transaction. Undefined if it has none, or if a counter has overflowed. */
  get trustedDigest(): string | undefined {
    return this.firstParent === undefined ? this.lastLoggedDigest : undefined;
  }
}
