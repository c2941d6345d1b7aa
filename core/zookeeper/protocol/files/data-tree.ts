/**
 * How transactions change the stats of znodes (`DataTree.processTxn`). The code that applies logs to a snapshot without a
 * server (`log-changes.ts`, `replayed-tree.ts`) uses these rules, and test/contract/data-tree.test.ts compares them with
 * real servers.
 *
 * That code may read the logs before the snapshot, so the rules work on a stat of which only some fields are known. For the same
 * reason they never change `pzxid`, the zxid at which a child was last created or deleted. They note the last create and the last
 * deletion in two extra fields, and {@link resolvePzxid} computes the result once the whole stat is known.
 */
import type { ChildCounter } from "./child-counter";
import type { TreeChange, Txn } from "./txn";
import type { StatPersisted } from "./znode";
import { maxZxid } from "./zxid-order";

/** A mutable stat of which any field may be unknown. Its `pzxid` is the value from the snapshot, or from the znode's creation. */
export type PartialStat = { -readonly [Field in keyof StatPersisted]?: StatPersisted[Field] } & {
  /** The create of a child that has set `cversion`. */
  lastChildCreateZxid?: bigint;
  lastChildDeleteZxid?: bigint;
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

/**
 * Applies the creation of a child to its parent's stat.
 * @param counter `saturates` from 3.6 on. Such a server leaves the parent's stat alone unless the create raises its `cversion`
 */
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

/** Applies the deletion of a child to its parent's stat. `cversion` stays, because the stored value counts only creates. */
export function recordChildDeletion(parent: PartialStat, zxid: bigint): void {
  if (zxid > (parent.lastChildDeleteZxid ?? 0n)) parent.lastChildDeleteZxid = zxid;
}

/**
 * Returns a copy of what is known about a znode, with later changes applied.
 * @param znode a stat, which may already reflect some of the changes
 * @param changes the fields that later transactions have set with the `record…` functions above. Any further fields, such as
 *   the znode's data, replace those of `znode`
 */
export function applyLaterChanges<Znode extends PartialStat>(
  znode: Znode,
  changes: Znode,
  counter: ChildCounter,
): Znode {
  const { cversion, lastChildCreateZxid, lastChildDeleteZxid, ...replacedFields } = changes;
  const result = { ...znode, ...replacedFields };
  // Whether the create or the deletion of a child counts depends on the parent's earlier values. Those were unknown when the
  // changes were recorded, so the two rules are applied again now.
  if (lastChildCreateZxid !== undefined)
    recordChildCreation(result, { cversion, zxid: lastChildCreateZxid }, counter);
  if (lastChildDeleteZxid !== undefined) recordChildDeletion(result, lastChildDeleteZxid);
  return result;
}

/** Returns the pzxid after all recorded changes. The stat must be complete: that of a new znode, or one that includes the snapshot's. */
export function resolvePzxid({ pzxid, lastChildCreateZxid, lastChildDeleteZxid }: PartialStat): bigint {
  return maxZxid([pzxid, lastChildCreateZxid, lastChildDeleteZxid]);
}

/** Returns the parent of a path. The root is `""`, as in a snapshot. */
export function getParentPath(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf("/")));
}
