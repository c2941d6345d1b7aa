/**
 * Checks that the `method` of a Pegasus consumer fits the move: `rolling` needs the old addresses to be forwarded,
 * `copy` needs a strategy that copies the cluster's metadata, and `recover` needs a strategy that copies nothing.
 * Pure.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { formatStrategy, movesWholeEnsemble, type Route } from "../../engine/route";
import { isAtOrBelow } from "../../zookeeper/protocol/znode-path";
import type { PegasusFacts, PegasusMove } from "./facts";
import { findAnyConfig, getClusterRoot, getClusterZnodes, readChroot } from "./znodes";

/** @param options `healthMatters`: true when moving a working cluster, false when rescuing one, as in a rollback */
export function checkMethodFitsMove(
  move: PegasusMove,
  { healthMatters }: { readonly healthMatters: boolean },
): Problem[] {
  const { consumer, route, staleHosts } = move;
  // A rollback without forwarding is not refused. It stops all meta servers instead, as the method `copy` does.
  if (consumer.method === "rolling" && !route.forwards && healthMatters)
    return [rollingNeedsForwardingProblem(move)];
  // A repair only corrects the files on `staleHosts`, and moves no data.
  if (staleHosts) return [];
  return consumer.method === "recover" ? checkRecoveryStartsEmpty(move) : checkMetadataIsCopied(move);
}

function checkRecoveryStartsEmpty({ consumer, facts, route }: PegasusMove): Problem[] {
  const where = `${consumer.name}.method`;
  const chroot = findChroot(facts);
  if (chroot !== "") return [recoveryWithChrootProblem(where, chroot)];
  if (getClusterRoot(consumer, facts) === "/") return [recoveryWithoutRootProblem(where)];
  if (route.strategy !== "none") return [recoveryWithCopyProblem(where)];
  return [];
}

function checkMetadataIsCopied({ consumer, facts, route }: PegasusMove): Problem[] {
  const where = `${consumer.name}.method`;
  const chroot = findChroot(facts);
  const isRecoveryUnderWay = facts.stoppingMoveId !== undefined && facts.record?.recovers;
  if (isRecoveryUnderWay) return [halfRecoveredProblem(where)];
  if (movesWholeEnsemble(route)) return [];
  const rootBelowChroot = getClusterRoot(consumer, facts);
  // Without a known root, there is nothing to compare the strategy's roots with.
  if (rootBelowChroot === undefined) return [];
  const root = `${chroot}${rootBelowChroot}`;
  const isCopied = route.roots?.some((copiedRoot) => isAtOrBelow(root, copiedRoot));
  return isCopied ? [] : [rootNotCopiedProblem(where, root, route)];
}

/** Returns the chroot at the end of `hosts_list`, or "" if it has none or no config.ini was read. */
function findChroot(facts: PegasusFacts): string {
  const config = findAnyConfig(facts);
  return config ? readChroot(config) : "";
}

const rollingNeedsForwardingProblem = defineProblem(
  "pegasus-rolling-needs-forwarding",
  ({ consumer, facts, route }: PegasusMove) => ({
    where: `consumers.${consumer.name}.method`,
    message:
      `\`rolling\` needs a live move with forwarding, but this move (${formatStrategy(route)}) does not forward ` +
      "the old addresses.",
    fix:
      "Set forwardClientPort: true; if forwarding is impossible, the preview then says why. Or set method: copy and " +
      `strategy: { kind: tree, roots: [${getClusterZnodes(consumer, facts)?.root ?? "the cluster's root"}] }.`,
  }),
);

const recoveryWithChrootProblem = defineProblem(
  "pegasus-recovery-with-chroot",
  (where: string, chroot: string) => ({
    where,
    message:
      `\`method: recover\` does not work while hosts_list ends with the chroot ${chroot}. ` +
      "Nothing would create that znode on the other ensemble.",
    fix: "Set method: copy on the Pegasus consumer, with a strategy that copies its znodes, such as auto.",
  }),
);

const recoveryWithCopyProblem = defineProblem("pegasus-recovery-with-copy", (where: string) => ({
  where,
  message: "`method: recover` starts from an empty root, but the strategy also copies the old metadata.",
  fix: "Use method copy with this strategy, or strategy { kind: none } with method recover.",
}));

const recoveryWithoutRootProblem = defineProblem("pegasus-recovery-without-root", (where: string) => ({
  where,
  message: "`method: recover` empties the cluster's root first, but cluster_root is the whole tree (/).",
  fix: "Set method: copy on the Pegasus consumer, with a strategy that moves the whole ensemble, such as auto.",
}));

/**
 * Refuses to change the method to `copy` during a recovery. The destination's root is still empty, so a meta started
 * there would create default tables.
 */
const halfRecoveredProblem = defineProblem("pegasus-recovery-half-done", (where: string) => ({
  where,
  message: "the method cannot change to `copy` while a recovery is half done.",
  fix:
    "An earlier run with `method: recover` has not finished rebuilding Pegasus's metadata. " +
    "Set method: recover and strategy: { kind: none } again, and run pulumi up. It finishes the recovery, or rolls back if " +
    "you have set active back to the previous side. After that you can change the method.",
}));

const rootNotCopiedProblem = defineProblem(
  "pegasus-root-not-copied",
  (where: string, root: string, route: Route) => ({
    where,
    message:
      `\`method: copy\` needs a copy of the cluster's root ${root}, but the strategy copies ` +
      `${route.roots === undefined ? "nothing" : `only ${route.roots.join(", ")}`}.`,
    fix: `Set strategy: { kind: tree, roots: [${root}] }, or use method recover with strategy { kind: none }.`,
  }),
);
