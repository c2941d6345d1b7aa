/**
 * Collects the preview's warnings about the content of the source's znodes, from a scan of the leader's newest
 * snapshot. That content keeps changing, so `pulumi up` does not compare these warnings with the reviewed ones, as it
 * does those of `warnings.ts`.
 */
import { movesWholeEnsemble } from "../../../engine/route";
import { listNewAclChecks } from "../../../zookeeper/config/releases";
import { isEnabled, readInitLimitMs, readInteger } from "../../../zookeeper/config/setting-values";
import { formatSettingAdvice, getTargetSettings, type TargetArgs } from "../../../zookeeper/config/target";
import type { TreeSummary } from "../../../zookeeper/protocol/files/tree-summary";
import { estimateSnapshotTicks } from "../../../zookeeper/server/snapshot-time";
import { warnOfStoredAddresses } from "../clients/stored-addresses";
import type { ObservedMigration } from "../facts";
import { measureSourceTree, scanLeaderSnapshot } from "./source-data";

export async function collectDataWarnings(move: ObservedMigration): Promise<string[]> {
  if (!movesWholeEnsemble(move.route)) return [];
  const scan = await scanLeaderSnapshot(move);
  if (!scan) return [];
  const { znodes } = await measureSourceTree(move);
  return [
    ...warnOfShortInitLimit(move.args.target, znodes),
    ...warnOfNewAclChecks(move, scan.tree),
    ...(await warnOfStoredAddresses(scan.host, move, scan)),
  ];
}

/**
 * Warns if `initLimit` is too short for the tree. A new leader writes a snapshot before it answers its followers
 * (`Leader.lead`). If they give up first, the next election begins with another snapshot, and so on. The advised value
 * is twice the estimate.
 */
export function warnOfShortInitLimit(target: TargetArgs, znodes: number): string[] {
  const settings = getTargetSettings(target);
  const tickTime = readInteger(settings, "tickTime");
  const limitMs = readInitLimitMs(settings) ?? Infinity;
  const neededTicks = estimateSnapshotTicks(znodes, tickTime);
  if (neededTicks * tickTime <= limitMs) return [];
  return [
    `the target may fail to elect a leader, because its servers wait only ${limitMs / 1000} s while a new leader ` +
      `writes a snapshot of ${znodes} znodes. To avoid that, ${formatSettingAdvice(target, "initLimit", Math.ceil(2 * neededTicks))}`,
  ];
}

/** Warns if the target's release requires READ for operations that the source allows to everyone. */
function warnOfNewAclChecks(
  { args, sourceFacts }: ObservedMigration,
  tree: TreeSummary | undefined,
): string[] {
  const { version } = args.target;
  const operations = sourceFacts.version === undefined ? [] : listNewAclChecks(sourceFacts.version, version);
  if (!tree?.restricted.count || operations.length === 0) return [];
  if (isEnabled(getTargetSettings(args.target), "skipACL")) return [];
  const paths = tree.restricted.paths.join(", ");
  return [
    `${version} checks ACLs for ${operations.join(", ")}, which the old servers do not. ` +
      `Give READ to the clients that use these on znodes that not everyone may read, such as ${paths}`,
  ];
}
