/**
 * Keeps a partial move (strategy `tree` or `none`) from overwriting other applications' znodes on an existing target.
 *
 * The *roots* are the subtrees that are filled there. With `tree`, the move copies them. With `none`, nothing is copied, and
 * each consumer *rebuilds* its own roots when it is repointed.
 *
 * The first move *claims* the roots in the journal, and needs them to be empty. From then on, they may hold only what this
 * migration has written. That is checked before a move is planned, before it is resumed, and before a repointing.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { movesWholeEnsemble } from "../../../engine/route";
import { listSteps, type Plan } from "../../../engine/step";
import { isManaged } from "../../../zookeeper/config/target";
import { checkQuorumServes } from "../../../zookeeper/observation/donor";
import { observeEnsemble } from "../../../zookeeper/observation/observe";
import { hasLeader } from "../../../zookeeper/protocol/srvr";
import { isAtOrBelow } from "../../../zookeeper/protocol/znode-path";
import { listServerNames, type Ensemble } from "../../../zookeeper/server/ensemble";
import { listForeignRoots, openNamespace } from "../../../zookeeper/steps/custody/own-znodes";
import { checkRootsEmpty, observeRootClaim, type RootClaim } from "../../../zookeeper/steps/custody/roots";
import type { Namespace } from "../../../zookeeper/tree/namespace";
import { listRebuiltRoots, mayHaveWritten } from "../../declared-consumers";
import { findNonServingServerNames, omitServers } from "../../inputs/sides";
import { isRebuildingOnTarget } from "../../state/begun-writes";
import type { MigrationContext } from "../../state/context";
import { findWriteBound, readCustody } from "../../state/custody";
import type { History } from "../../state/history";
import { isRepointed } from "../../state/state-table";
import type { ObservedMigration } from "../facts";

/** Runs before a migration is planned. Unclaimed roots must be empty, and claimed ones must hold nobody else's znodes. */
export async function checkRootsUnused(move: ObservedMigration): Promise<Problem[]> {
  if (!needsRootClaim(move)) return [];
  // An earlier move of the whole ensemble has taken the servers from their owner and stopped them.
  const hasTakenOverServers = readCustody(move.history)?.borrowedServers !== undefined;
  if (hasTakenOverServers) return [targetTakenOverProblem()];
  const tooWide = checkRootsNotWider(move.route.roots ?? [], listRebuiltRoots(move.consumers));
  if (tooWide.length > 0) return tooWide;
  const outages = checkQuorumServes(move.targetFacts);
  if (outages.length > 0) return outages;

  const target = openServingTarget(move);
  const unclaimed = listUnclaimedRoots(move);
  const claimed = listNeededRoots(move).filter((root) => !unclaimed.includes(root));
  return [
    ...(await checkRootsEmpty(target, unclaimed)),
    ...(await checkNoForeignZnodes(move, target, claimed)),
  ];
}

/**
 * Refuses a root above a consumer's own, such as `/pegasus` for the cluster `/pegasus/a`. Another cluster may later be
 * placed beside it. A rollback would take that cluster's znodes for the migration's, and `pulumi destroy` would delete them.
 */
export function checkRootsNotWider(roots: readonly string[], consumerRoots: readonly string[]): Problem[] {
  return roots.flatMap((root) => {
    if (consumerRoots.some((consumerRoot) => isAtOrBelow(root, consumerRoot))) return [];
    const narrower = consumerRoots.filter((consumerRoot) => isAtOrBelow(consumerRoot, root));
    return narrower.length > 0 ? [rootTooWideProblem(root, narrower)] : [];
  });
}

/**
 * Runs before an interrupted migration is resumed. A resumed run is not planned and checked again, but it may have
 * claimed its roots days ago, and somebody else may have written there since.
 */
export async function checkClaimedRoots(context: MigrationContext): Promise<Problem[]> {
  const { runtime, history } = context;
  const roots = [...new Set(readCustody(history)?.borrowedRoots.paths)];
  if (roots.length === 0) return [];
  const serving = await selectServingTarget(context);
  if (serving.servers.length === 0)
    return checkQuorumServes(await observeEnsemble(runtime.ensemble("target")));
  return checkNoForeignZnodes(context, openNamespace(runtime, serving), roots);
}

/** Runs before a repointing that rebuilds the roots or copies them again, perhaps days after the move. */
export async function checkRootsBeforeRepointing(context: MigrationContext, plan: Plan): Promise<Problem[]> {
  const replacesZnodes = listSteps(plan).some(({ role }) => role === "copy");
  const isTargetUnused = !mayConsumersUseRoots(context.history);
  return replacesZnodes && isTargetUnused ? checkClaimedRoots(context) : [];
}

/** Once a consumer writes below the roots, its znodes cannot be told from another application's, so the check must be skipped. */
function mayConsumersUseRoots(history: History): boolean {
  // A partial move stays undoable only until a consumer may have been started on the target.
  if (history.undoableMove === undefined) return true;
  // Even before its start, an interrupted repointing may have begun to rebuild the consumer's roots.
  return isRebuildingOnTarget(history);
}

/**
 * Returns the claim that the plan has to record. Requires that {@link checkRootsUnused} has passed.
 * @returns undefined unless the move is partial, and the target is an existing one
 */
export async function findRootClaim(move: ObservedMigration): Promise<RootClaim | undefined> {
  if (!needsRootClaim(move)) return undefined;
  return observeRootClaim(openServingTarget(move), listUnclaimedRoots(move));
}

/** Returns a view of the target's servers that serve, which may be none. */
export async function selectServingTarget({ runtime }: Pick<MigrationContext, "runtime">): Promise<Ensemble> {
  const target = runtime.ensemble("target");
  return target.selectServers(listServerNames({ servers: (await target.status()).filter(hasLeader) }));
}

/** Returns a client's view of the target's tree, through the servers that were serving when it was observed. */
export function openServingTarget({ runtime, target, targetFacts }: ObservedMigration): Namespace {
  return openNamespace(runtime, omitServers(target, findNonServingServerNames(targetFacts)));
}

/** Refuses the roots that have *foreign* znodes: those written after the migration's last write, which the source lacks. */
async function checkNoForeignZnodes(
  context: MigrationContext,
  target: Namespace,
  roots: readonly string[],
): Promise<Problem[]> {
  const { runtime, history } = context;
  const lastOwnWrite = findWriteBound(history);
  const foreignRoots = await listForeignRoots(runtime, target, { roots, bound: lastOwnWrite });
  if (foreignRoots.length === 0 || (await mayConsumerHaveWritten(context))) return [];
  return foreignRoots.map(rootWrittenProblem);
}

/**
 * Whether the unexplained znodes may be a consumer's own. The move stops a consumer, but its host may have restarted it
 * on the target. Such writes are no reason to refuse here, because the consumer's driver protects them.
 */
async function mayConsumerHaveWritten(context: MigrationContext): Promise<boolean> {
  const answers = await Promise.all(
    context.args.consumers
      .filter(({ name }) => !isRepointed(context.history.getConsumerState(name)))
      .map((consumer) => mayHaveWritten(context, consumer, "target")),
  );
  return answers.includes(true);
}

function needsRootClaim({ args, route }: ObservedMigration): boolean {
  return !isManaged(args.target) && !movesWholeEnsemble(route);
}

/**
 * Lists the roots that no earlier move has claimed. Only these must be empty: after a rollback, the claimed ones still
 * hold this migration's own copy.
 */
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

const rootWrittenProblem = defineProblem("target-root-written", (root: string) => ({
  where: `target: ${root}`,
  message:
    "this subtree has znodes that the migration cannot prove to be its own. They were written after its last recorded write, and the source does not have them. The move would replace them.",
  fix:
    "Set active: source and run pulumi up, which keeps them. Then find out which application uses this path. " +
    "If none does, they are left over from a killed run: have the target's owner delete the subtree, and migrate again.",
}));

const rootTooWideProblem = defineProblem(
  "target-root-too-wide",
  (root: string, narrower: readonly string[]) => ({
    where: "strategy.roots",
    message: `the consumers use only a part of ${root}. If another application of the target wrote to the rest, a rollback and pulumi destroy would remove its znodes.`,
    fix: `Replace ${root} with ${narrower.join(", ")}. List any other subtree that must move as a root of its own.`,
  }),
);

const targetTakenOverProblem = defineProblem("target-still-taken-over", () => ({
  where: "strategy",
  message:
    "an earlier move of the whole ensemble has stopped the target, and the strategies tree and none never start its servers.",
  fix: "Run pulumi destroy, which hands the target back to its owner, and then pulumi up.",
}));
