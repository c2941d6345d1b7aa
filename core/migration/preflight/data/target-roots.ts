/**
 * Keeps a new partial move (strategy `tree` or `none`) from overwriting other applications' znodes on an existing
 * target.
 *
 * The *roots* are the subtrees that are filled there. With `tree`, the move copies them. With `none`, nothing is
 * copied, and each consumer *rebuilds* its own roots when it is repointed.
 *
 * The first move needs the roots to be empty, and *claims* them in the journal. A later move, after a rollback, finds
 * this migration's earlier copy in the claimed roots. They need not be empty then, but must hold nothing that somebody
 * else has written.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { movesWholeEnsemble } from "../../../engine/route";
import { isManaged } from "../../../zookeeper/config/target";
import { checkQuorumServes } from "../../../zookeeper/observation/donor";
import { isAtOrBelow } from "../../../zookeeper/protocol/znode-path";
import { checkRootsEmpty, observeRootClaim, type RootClaim } from "../../../zookeeper/steps/custody/roots";
import { listRebuiltRoots } from "../../declared-consumers";
import { readCustody } from "../../state/custody";
import type { ObservedMigration } from "../facts";
import { checkNoForeignZnodes } from "./claimed-roots";
import { openServingTarget } from "./serving-target";
import { checkRootsNotWider } from "./wide-roots";

/** Runs before a migration is planned. Reports only the first of its four checks that fails. */
export async function checkRootsUnused(move: ObservedMigration): Promise<Problem[]> {
  if (!needsRootClaim(move)) return [];

  // 1. An earlier move of the whole ensemble may have borrowed the target's servers from their owner, and left them
  // stopped.
  const hasBorrowedServers = readCustody(move.history)?.borrowedServers !== undefined;
  if (hasBorrowedServers) return [targetTakenOverProblem()];

  // 2. No root may include more than the consumers use.
  const tooWide = checkRootsNotWider(move.route.roots ?? [], listRebuiltRoots(move.consumers));
  if (tooWide.length > 0) return tooWide;

  // 3. The target must serve, so that the roots can be read.
  const outages = checkQuorumServes(move.targetFacts);
  if (outages.length > 0) return outages;

  // 4. Unclaimed roots must be empty, and claimed roots must hold nobody else's znodes.
  const target = openServingTarget(move);
  const unclaimed = listUnclaimedRoots(move);
  const claimed = listNeededRoots(move).filter((root) => !unclaimed.includes(root));
  return [
    ...(await checkRootsEmpty(target, unclaimed)),
    ...(await checkNoForeignZnodes(move, target, claimed)),
  ];
}

/**
 * Returns the claim that the plan has to record. Requires that {@link checkRootsUnused} has passed.
 * @returns undefined unless the move is partial, and the target is an existing one
 */
export async function findRootClaim(move: ObservedMigration): Promise<RootClaim | undefined> {
  if (!needsRootClaim(move)) return undefined;
  return observeRootClaim(openServingTarget(move), listUnclaimedRoots(move));
}

function needsRootClaim({ args, route }: ObservedMigration): boolean {
  return !isManaged(args.target) && !movesWholeEnsemble(route);
}

/** Lists the needed roots that lie in no root that an earlier move has claimed. */
function listUnclaimedRoots(move: ObservedMigration): string[] {
  const claimed = readCustody(move.history)?.borrowedRoots.paths ?? [];
  return listNeededRoots(move).filter(
    (root) => !claimed.some((claimedRoot) => isAtOrBelow(root, claimedRoot)),
  );
}

/** Lists the roots that the route copies or, with the strategy `none`, those that the consumers rebuild. */
function listNeededRoots({ route, consumers }: ObservedMigration): readonly string[] {
  return route.roots ?? listRebuiltRoots(consumers);
}

const targetTakenOverProblem = defineProblem("target-still-taken-over", () => ({
  where: "strategy",
  message:
    "an earlier move of the whole ensemble has stopped the target, and the strategies tree and none never start its servers.",
  fix: "Run pulumi destroy, which hands the target back to its owner, and then pulumi up.",
}));
