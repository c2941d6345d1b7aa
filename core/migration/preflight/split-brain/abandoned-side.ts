/**
 * Detects a split brain after a move, for previews and the final verification. The *abandoned* side is the ensemble
 * that must not accept clients. The journal tells which side that is, and the first row that applies decides:
 *
 * | situation                                                  | abandoned side                      |
 * | ---------------------------------------------------------- | ----------------------------------- |
 * | the migration is finalized                                 | none                                |
 * | an existing target is left to its owner                    | none                                |
 * | a standby has started its destination                      | that destination                    |
 * | there was no move, or the latest one copies only subtrees  | none, because both sides may serve  |
 * | the latest move was undone, but some hosts missed the undo | its destination                     |
 * | the latest move has not reached its commit                 | none                                |
 * | the latest move has reached its commit, or is finished     | the side that it has copied from    |
 */
import type { Problem } from "../../../engine/errors";
import { getOppositeSide, type ActiveSide } from "../../../engine/operation";
import { movesWholeEnsemble } from "../../../engine/route";
import { isManaged } from "../../../zookeeper/config/target";
import { observeServer } from "../../../zookeeper/observation/client-access";
import { start } from "../../../zookeeper/steps/service/start";
import type { MigrationContext } from "../../state/context";
import { mayHoldCopy } from "../../state/custody";
import { findServingSide, type History } from "../../state/history";
import { checkPinnedSideUnused } from "./lifted-pin";
import { reportServersOpenToClients } from "./serving-again";

/**
 * Refuses an abandoned side that accepts clients now. If it does not, also refuses one that has been used and stopped again,
 * in case some servers of the other side are still waiting to be opened to clients.
 */
export async function checkAbandonedSideStopped(context: MigrationContext): Promise<Problem[]> {
  const side = findAbandonedSide(context);
  if (!side) return [];
  const statuses = await Promise.all(context.runtime.ensemble(side).servers.map(observeServer));
  const problems = await reportServersOpenToClients(context, side, statuses);
  if (problems.length > 0) return problems;
  return checkPinnedSideUnused(context, side);
}

/** Applies the table above. Returns undefined for "none". */
export function findAbandonedSide(context: MigrationContext): ActiveSide | undefined {
  const { history } = context;
  if (history.finalized || isTargetLeftToOwner(context)) return undefined;

  // A standby replicates to its destination behind a firewall rule, which must keep clients out.
  const { standby } = history;
  if (standby?.begunSteps.some(({ kind }) => kind === start.kind)) return standby.plan.operation.to;

  const latestMove = history.pendingMove ?? history.findLastMoveTo(history.active);
  const route = latestMove?.plan.route;
  if (!route || !movesWholeEnsemble(route)) return undefined;
  if (isUndoIncomplete(history)) return route.to;
  if (isBeforeCommit(history)) return undefined;
  return getOppositeSide(route.to);
}

/** A target that somebody else has installed may serve its owner, as long as no move uses it and it has no copy of the data. */
function isTargetLeftToOwner({ args, history }: MigrationContext): boolean {
  const { pendingMove, standby, active } = history;
  return !isManaged(args.target) && !pendingMove && !standby && !mayHoldCopy(history) && active === "source";
}

/** An undone move stays pending, in the state `tidying`, until every host of its destination has dropped the copy. */
function isUndoIncomplete({ unfinishedMove: move }: History): boolean {
  return move?.state === "tidying";
}

/**
 * The *serving* side changes at a move's commit, whereas the *active* side changes only when the move has finished. So
 * during a move, the two are the same until the commit.
 */
function isBeforeCommit(history: History): boolean {
  return history.pendingMove !== undefined && findServingSide(history) === history.active;
}
