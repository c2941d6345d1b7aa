/**
 * Keeps two migrations from using the same ensemble. A migration *claims* both of its ensembles with its first move, and keeps
 * them until it is finalized or destroyed. Its journal is on the hosts of both, so any other stack that names one finds it.
 *
 * This file says when a migration has a claim, and when two claims overlap. `observe-claims.ts` reads the other
 * migrations' journals, and `claim-conflicts.ts` decides which migration is refused. Pure.
 */
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import type { Plan } from "../../engine/step";
import { isAtOrBelow } from "../../zookeeper/protocol/znode-path";
import type { WrittenMigration } from "../inputs/args";
import { getRequestedRoute } from "../inputs/route";
import { listEndpoints } from "../inputs/sides";
import type { History } from "../state/history";

const SIDES = ["source", "target"] as const;

/** The run with which `pulumi destroy` ends a migration's claim. A later move renews it. */
export const RELEASE_PLAN: Plan = {
  title: "release both ensembles",
  operation: { kind: "maintenance", releases: true },
  stages: [],
};

/**
 * Returns the move with which the migration has claimed its ensembles: its first finished move since the last
 * `pulumi destroy`, or else a move or standby that is under way. An undone move claims nothing, because a first `up`
 * that fails leaves no resource that could be destroyed to release the claim.
 */
export function findClaimingMove(history: History): Run | undefined {
  const releaseIndex = history.runs.findLastIndex(isRelease);
  const firstFinishedMove = history.runs.slice(releaseIndex + 1).find(isFinishedMove);
  if (firstFinishedMove) return firstFinishedMove;

  // In the state `tidying`, a move has been undone everywhere except on hosts that were unreachable.
  const isUndone = history.unfinishedMove?.state === "tidying";
  return isUndone ? undefined : history.unfinishedMove?.run;
}

function isRelease({ plan: { operation } }: Run): boolean {
  return operation.kind === "maintenance" && Boolean(operation.releases);
}

function isFinishedMove({ plan, outcome }: Run): boolean {
  return plan.operation.kind === "move" && outcome === "done";
}

/** What a migration needs for itself. */
interface Claim {
  /** The `address:port` of each server, by side. */
  readonly endpoints: Readonly<Record<ActiveSide, readonly string[]>>;
  /** The routes of its moves, which say whether it takes the whole source, or only some subtrees. */
  readonly routes: readonly Route[];
}

/** Returns the claim that the arguments ask for. */
export function toClaim(args: WrittenMigration): Claim {
  return {
    endpoints: { source: listEndpoints(args.source), target: listEndpoints(args.target) },
    routes: [getRequestedRoute(args, "target")],
  };
}

/** An ensemble that two migrations need, by its side in each. */
export interface Overlap {
  readonly side: ActiveSide;
  readonly otherSide: ActiveSide;
}

/** Finds an ensemble that both claims need, and that they may not share. */
export function findOverlap(claim: Claim, otherClaim: Claim): Overlap | undefined {
  for (const side of SIDES) {
    for (const otherSide of SIDES) {
      const otherEndpoints = otherClaim.endpoints[otherSide];
      const isSameEnsemble = claim.endpoints[side].some((endpoint) => otherEndpoints.includes(endpoint));
      if (!isSameEnsemble) continue;
      const isSourceOfBoth = side === "source" && otherSide === "source";
      if (isSourceOfBoth && mayShareSource(claim, otherClaim)) continue;
      return { side, otherSide };
    }
  }
  return undefined;
}

/**
 * Only partial moves may share their source, because they leave it serving. Their subtrees must be separate, because
 * the source keeps an outdated copy of a subtree that has moved.
 */
function mayShareSource(claim: Claim, otherClaim: Claim): boolean {
  if ([...claim.routes, ...otherClaim.routes].some(movesWholeEnsemble)) return false;
  return !doSubtreesOverlap(listRoots(claim), listRoots(otherClaim));
}

function listRoots({ routes }: Claim): string[] {
  return routes.flatMap(({ roots = [] }) => roots);
}

/** Whether some znode lies in a subtree of both lists. */
export function doSubtreesOverlap(roots: readonly string[], otherRoots: readonly string[]): boolean {
  return roots.some((root) =>
    otherRoots.some((other) => isAtOrBelow(root, other) || isAtOrBelow(other, root)),
  );
}
