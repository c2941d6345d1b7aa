/**
 * A leader deletes empty containers and expired TTL znodes by itself. The destination of a live move must not, because it would
 * diverge from the ensemble that it replicates, so a JVM flag suspends that expiry (`zookeeper/server/expiry.ts`). This file
 * finds out whether the flag is needed, and whether it can be set.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import type { ActiveSide } from "../../../engine/operation";
import { advise, setting } from "../../../engine/remedy";
import { isManaged } from "../../../zookeeper/config/target";
import { hasExpiringZnodes } from "../../../zookeeper/protocol/files/tree-summary";
import { listServersWithDelayedExpiry } from "../../../zookeeper/server/expiry";
import { scanLeaderSnapshot } from "../data/source-data";
import type { ObservedMigration } from "../facts";

/**
 * Only systemd and a start script pass the flag on to the JVM. Any other supervisor is an obstacle if the tree has such
 * znodes.
 * @returns why the side cannot be the destination of a live move, or undefined if nothing prevents that
 */
export async function findExpiryBlocker(
  move: ObservedMigration,
  side: ActiveSide,
): Promise<string | undefined> {
  const ensemble = move.args[side];
  const supervisors = isManaged(ensemble) ? [] : Object.values(ensemble.supervisors ?? {});
  const unsuitable = supervisors.find(({ kind }) => kind !== "systemd");
  if (!unsuitable || !(await mayHaveExpiringZnodes(move))) return undefined;
  return `under ${unsuitable.kind}, the ${side === "source" ? "old" : "new"} servers would delete containers while replicating`;
}

export async function checkTargetCanSuspendExpiry(move: ObservedMigration): Promise<Problem[]> {
  const because = await findExpiryBlocker(move, "target");
  return because === undefined ? [] : [expiryNotSuspendableProblem(because)];
}

/**
 * Whether the tree has containers or TTL znodes. If a standby has copied the data in advance, no snapshot is read, but
 * the target's servers show whether it had to suspend their expiry.
 */
export async function mayHaveExpiringZnodes(move: ObservedMigration): Promise<boolean> {
  if (move.standby) return (await listServersWithDelayedExpiry(move.target)).length > 0;
  const tree = (await scanLeaderSnapshot(move))?.tree;
  return tree !== undefined && hasExpiringZnodes(tree);
}

const expiryNotSuspendableProblem = defineProblem("live-target-deletes-znodes", (because: string) => ({
  where: "target",
  message: `${because}.`,
  because,
  ...advise`Set ${setting("strategy", "snapshot")}, which pauses writes while it copies the data.`,
}));
