/**
 * Decides the route with which a consumer's repointing is planned. The route tells the consumer's driver whether the
 * whole ensemble has moved, whether the old addresses are forwarded, and whether the consumer has to rebuild its own
 * data (`none`).
 *
 * A repointing is planned twice: in the preview, before its move has run, and again after the move. Pulumi rejects an
 * update that differs from the saved plan, and would do so during the write pause. So both must give the same steps
 * wherever possible.
 */
import type { ActiveSide } from "../../engine/operation";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import { chooseRollbackRoute } from "./rollback-route";
import {
  findMigrationRoute,
  findRouteIfActive,
  getRequestedRoute,
  withoutForwarding,
  type MoveHistory,
  type ReviewedChoices,
  type RouteArgs,
} from "./route";

/** @param options.reviewed what the move's preview has chosen for the arguments that are `auto` */
export function chooseRepointRoute(
  args: RouteArgs,
  moves: MoveHistory,
  { to, reviewed }: { readonly to: ActiveSide; readonly reviewed?: ReviewedChoices },
): Route {
  const requested =
    to === "target" ? getRequestedRoute(args, to) : chooseRollbackRoute(args, findMigrationRoute(moves));
  const recorded = findRouteIfActive(moves, to);
  if (recorded) return chooseAfterMove(requested, recorded);

  const hasPreviewDeclinedForwarding = reviewed?.forwarding?.forwards === false;
  return hasPreviewDeclinedForwarding ? withoutForwarding(requested) : requested;
}

/**
 * Chooses between the route that the current arguments request, and the one that the finished move has recorded. The
 * first row that fits applies:
 *
 * | case                                      | route                    | why                                                      |
 * | ----------------------------------------- | ------------------------ | -------------------------------------------------------- |
 * | `none` is requested                       | requested                | a consumer may rebuild its own data after any move       |
 * | only one of them moves the whole ensemble | recorded                 | the move has decided whether the side it left is stopped |
 * | the move was live                         | recorded                 | the move has decided whether the addresses are forwarded |
 * | any other                                 | requested, no forwarding | only a live move forwards                                |
 *
 * In the last row, the result may say `live` although the move has fallen back to a snapshot. That is deliberate: the
 * preview has planned the repointing for `live`, and its steps must stay the same.
 */
function chooseAfterMove(requested: Route, recorded: Route): Route {
  if (requested.strategy === "none") return requested;
  if (movesWholeEnsemble(recorded) !== movesWholeEnsemble(requested)) return recorded;
  if (recorded.strategy === "live") return recorded;
  return withoutForwarding(requested);
}
