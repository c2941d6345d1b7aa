/**
 * Checks that the argument `forwardClientPort` can take effect. With it, the old hosts proxy their client port to the
 * target after a live move, so that clients keep their sessions without being reconfigured.
 */
import { Refusal, type Problem } from "../../../engine/errors";
import type { Route } from "../../../engine/route";
import type { MigrationArgs } from "../../inputs/args";
import { findMigrationRoute } from "../../inputs/route";
import { findServingSide, type History } from "../../state/history";

/** Refuses `forwardClientPort: true` with a strategy that cannot forward. */
export function checkForwardingRoute({ forwardClientPort }: MigrationArgs, route: Route): Problem[] {
  if (forwardClientPort !== true || route.forwards) return [];
  return [
    {
      code: "forwarding-needs-live",
      where: "forwardClientPort",
      message:
        `forwarding needs a live move, but this is a move by ${route.strategy}. ` +
        "No other strategy keeps the clients' sessions.",
      fix: "Set strategy: live, and run pulumi preview, which says why if a live move is impossible. Or set forwardClientPort: false.",
    },
  ];
}

/**
 * The move decides once whether the old hosts forward. If the user changes `forwardClientPort` afterwards, nothing
 * would happen, so the change is refused instead of being ignored.
 */
export function refuseChangedForwarding(args: MigrationArgs, history: History): void {
  const { forwardClientPort } = args;
  if (forwardClientPort === "auto") return;
  // A rollback is a new move, and accepts any value. Afterwards, `false` ends the forwarding on the new hosts.
  const isRollbackRequested = args.active === "source";
  if (isRollbackRequested) return;

  const route = findRouteThatReachedTarget(history);
  if (!route || history.finalized) return;
  const hasForwarded = route.forwards ?? false;
  if (hasForwarded === forwardClientPort) return;
  throw new Refusal([
    {
      code: "forwarding-changed",
      where: "forwardClientPort",
      message:
        `this setting cannot be changed to ${forwardClientPort} after a move to the target ` +
        `${forwardClientPort ? "without" : "with"} forwarding.`,
      fix: "Set forwardClientPort: auto, and run the same command again. Any value is accepted for a rollback (active: source). To end forwarding from the old hosts, finalize the migration with finalized: true.",
    },
  ]);
}

/** Returns the route of the move that has put the data on the target, or undefined if the data is on the source. */
function findRouteThatReachedTarget(history: History): Route | undefined {
  // The target serves from the move's commit on, but the journal calls it active only once the clean-up has finished
  // too.
  const { pendingMove } = history;
  const isCommittedButUnfinished =
    pendingMove?.plan.operation.to === "target" && findServingSide(history) === "target";
  if (isCommittedButUnfinished) return pendingMove.plan.route;
  const hasFinishedOnTarget = history.active === "target";
  return hasFinishedOnTarget ? findMigrationRoute(history) : undefined;
}
