/**
 * Restores the metadata of one ClickHouse table from the parts on its replicas' disks, which is the last stage of `rebuild.ts`.
 * By then the table has no znodes, and each replica's *share*, the parts to take from its disk, is recorded.
 *
 * The replicas are restored one after the other (`restore-replica.ts`), and the result is verified (`verify-table.ts`). Only then
 * are any leftover parts deleted. All of this can be repeated if the run is killed.
 */
import { Refusal } from "../../../engine/errors";
import { quoteSqlString } from "../query";
import { notRebuiltProblem } from "./not-rebuilt";
import { planShares } from "./plan-shares";
import { listDetachedParts } from "./read-parts";
import { isWritable, runLongStatement } from "./replica-queries";
import { restoreReplica } from "./restore-replica";
import type { Share } from "./share";
import { formatTable, quoteTable, type Replica, type TableReplicas } from "./tables";
import { requireAllPartsAttached, requireFullyReplicated } from "./verify-table";

interface ReplicaShare {
  readonly replica: Replica;
  readonly share: Share;
}

/** @throws Refusal if a part cannot be accounted for, or if the operator has yet to restore the table by hand */
export async function restoreTable(replicas: TableReplicas, log: (line: string) => void): Promise<void> {
  if (isLeftToOperator(replicas)) return requireRestoredByHand(replicas);

  const shares = listShares(replicas);
  for (const { replica, share } of shares) await restoreReplica(replica, share);

  for (const { replica } of shares) await requireFullyReplicated(replica);
  const [anyReplica] = replicas;
  const parts = shares.flatMap(({ share }) => share.parts);
  await requireAllPartsAttached(anyReplica, parts);
  log(`${formatTable(anyReplica)}: all ${parts.length} parts are attached and replicated`);

  for (const { replica, share } of shares) await dropOutdatedParts(replica, share);
}

/** If the rebuild has found no safe choice of parts, it has recorded `manual` instead of the shares. */
export function isLeftToOperator(replicas: TableReplicas): boolean {
  return replicas.every(({ share }) => share === "manual" || share === undefined);
}

/** Accepts the table if the operator has made every replica writable, and otherwise explains why that is needed. */
async function requireRestoredByHand(replicas: TableReplicas): Promise<void> {
  const writableFlags = await Promise.all(replicas.map(isWritable));
  if (writableFlags.every(Boolean)) return;
  // The reason for `manual` is not recorded, so the shares are planned once more to find it.
  const plan = await planShares(replicas);
  const obstacle = plan.kind === "manual" ? plan.obstacle : "its parts could not be chosen";
  throw new Refusal([notRebuiltProblem(replicas[0], obstacle)]);
}

/** Returns the shares in the order in which their replicas are restored. */
export function listShares(replicas: TableReplicas): ReplicaShare[] {
  const shares: ReplicaShare[] = [];
  for (const { share, ...replica } of replicas) {
    if (share !== undefined && share !== "manual") shares.push({ replica, share });
  }
  return shares.sort((a, b) => Number(b.share.isFirst) - Number(a.share.isFirst));
}

/**
 * Deletes the parts that merges had already replaced. The restore has moved them to the directory `detached/`, where ClickHouse
 * never deletes them, and where their names would collide with those of new parts.
 */
async function dropOutdatedParts(replica: Replica, share: Share): Promise<void> {
  const detached = await listDetachedParts(replica);
  for (const name of share.outdated.filter((part) => detached.has(part)))
    await runLongStatement(
      replica,
      `ALTER TABLE ${quoteTable(replica)} DROP DETACHED PART ${quoteSqlString(name)} SETTINGS allow_drop_detached = 1`,
    );
}
