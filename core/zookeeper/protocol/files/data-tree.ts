/**
 * How transactions change the stats of znodes (`DataTree.processTxn`). The code that applies logs to a snapshot without a
 * server (`log-changes.ts`, `replayed-tree.ts`) uses these rules, and test/contract/data-tree.test.ts compares them with
 * real servers.
 *
 * That code may read the logs before the snapshot, so the rules work on a stat of which only some fields are known.
 *
 * One field needs care. A znode's real pzxid is the zxid at which a child was last created or deleted. But from 3.6 on,
 * a server ignores the effect of a create on the parent's stat unless the create raises the parent's `cversion`. Whether
 * a create counts is therefore known only once the snapshot's `cversion` is. Until then, we keep two fields:
 *
 *     pzxid                 the last deletion of a child, or else the value that the znode began with
 *     lastChildCreateZxid   the create that has set `cversion`
 *     the real pzxid        the higher of the two, which {@link resolvePzxid} returns
 */
import type { TreeChange, Txn } from "./txn";
import type { StatPersisted } from "./znode";
import { maxZxid } from "./zxid-order";

/**
 * What a znode's `cversion` does after 2^31 − 1 children, when the log continues with negative values:
 * - `wraps`: it takes every logged value. Releases before 3.6 do this.
 * - `saturates`: it ignores a value that is not higher, and so stays at its maximum.
 */
export type ChildCounter = "wraps" | "saturates";

/** A mutable stat of which any field may be unknown, and whose pzxid is kept in two fields. */
export type PartialStat = { -readonly [Field in keyof StatPersisted]?: StatPersisted[Field] } & {
  lastChildCreateZxid?: bigint;
};

/** What the create of a child has logged. */
interface ChildCreation {
  /** The parent's new `cversion`. Undefined if the transaction does not state it. */
  readonly cversion: number | undefined;
  readonly zxid: bigint;
}

/** Returns the stat of a new znode, without the fields that are zero. */
export function createStat(ephemeralOwner: bigint, { zxid, time }: Txn): PartialStat {
  return {
    czxid: zxid,
    mzxid: zxid,
    pzxid: zxid,
    ctime: time,
    mtime: time,
    ephemeralOwner: ephemeralOwner === 0n ? undefined : ephemeralOwner,
  };
}

/** Applies a setData or setACL to the znode's own stat. */
export function recordUpdate(
  stat: PartialStat,
  { kind, version }: Extract<TreeChange, { kind: "setData" | "setACL" }>,
  { zxid, time }: Txn,
): void {
  if (kind === "setACL") {
    stat.aversion = version;
    return;
  }
  stat.version = version;
  stat.mzxid = zxid;
  stat.mtime = time;
}

/** Applies the creation of a child to its parent's stat. */
export function recordChildCreation(
  parent: PartialStat,
  { cversion, zxid }: ChildCreation,
  counter: ChildCounter,
): void {
  if (cversion === undefined) return;
  const isHigher = parent.cversion === undefined || cversion > parent.cversion;
  if (counter === "saturates" && !isHigher) return;
  parent.cversion = cversion;
  parent.lastChildCreateZxid = zxid;
}

/** Applies the deletion of a child to its parent's stat. Only `pzxid` changes, because the stored `cversion` counts only creates. */
export function recordChildDeletion(parent: PartialStat, zxid: bigint): void {
  if (zxid > (parent.pzxid ?? 0n)) parent.pzxid = zxid;
}

/**
 * Returns the stat of an existing znode after later transactions.
 * @param earlier the stat before those transactions. It may already reflect some of them.
 * @param later the fields that those transactions have set, collected with the `record…` functions above
 */
export function combineStats<Stat extends PartialStat>(
  earlier: Stat,
  later: Stat,
  counter: ChildCounter,
): Stat {
  const { cversion, lastChildCreateZxid, pzxid: lastChildDeleteZxid, ...updatedFields } = later;
  const combined = { ...earlier, ...updatedFields };
  // The fields about children are not simply overwritten. Instead, the last create and the last deletion of a child are
  // applied once more, now that the earlier values are known.
  if (lastChildCreateZxid !== undefined)
    recordChildCreation(combined, { cversion, zxid: lastChildCreateZxid }, counter);
  if (lastChildDeleteZxid !== undefined) recordChildDeletion(combined, lastChildDeleteZxid);
  return combined;
}

/** Returns the real pzxid. The stat must be complete: that of a new znode, or one that includes the snapshot's. */
export function resolvePzxid({ pzxid, lastChildCreateZxid }: PartialStat): bigint {
  return maxZxid([pzxid, lastChildCreateZxid]);
}

/**
 * How far a logged `cversion` can get above the lowest int after an overflow. It grows only with the creates that the
 * leader has prepared but not applied yet, and there are never nearly this many.
 */
const MAX_PIPELINED_CREATES = 2 ** 24;
const LOWEST_INT32 = -(2 ** 31);

/**
 * Whether this is a create whose parent's `cversion` may have overflowed, which a logged value near the lowest int shows.
 *
 * `PrepRequestProcessor` expects the counter to wrap, even in the releases in which it saturates. After an overflow, two
 * things in such a leader's log are therefore unreliable: the `cversion` depends on the requests in flight, and the
 * digests describe a tree that no server has.
 */
export function mayHaveOverflowedCounter(change: TreeChange): boolean {
  if (change.kind !== "create" || change.parentCversion === undefined) return false;
  return change.parentCversion < LOWEST_INT32 + MAX_PIPELINED_CREATES;
}

/** Returns the parent of a path. The root is `""`, as in a snapshot. */
export function getParentPath(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf("/")));
}
