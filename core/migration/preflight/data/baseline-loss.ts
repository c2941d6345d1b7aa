/**
 * Lets the operator accept that a serving ensemble has lost writes.
 *
 * The journal records which data each side is known to have held, its *baseline* (`data-baseline.ts`). If the servers
 * have less than that, `checkDataIntact` refuses, and advises stopping them and restoring the writes from their files
 * or from the other ensemble's. This file adds the alternative of giving those writes up, by consent. A maintenance run
 * then records what the servers have now as the new baseline.
 */
import type { Loss } from "../../../engine/consent";
import type { Problem } from "../../../engine/errors";
import type { ActiveSide } from "../../../engine/operation";
import { advise, appendAlternative, setting, type Advice } from "../../../engine/remedy";
import { areWritesMissing, describeMissingWrites } from "../../../zookeeper/observation/missing-writes";
import type { MigrationContext } from "../../state/context";
import { findDataBaseline } from "./data-baseline";

/** Describes the loss of a side that `checkDataIntact` has found to serve without its baseline. */
export function describeBaselineLoss({ runtime, history }: MigrationContext, side: ActiveSide): Loss {
  return describeMissingWrites(runtime.ensemble(side), findDataBaseline(history, side), history.occasion);
}

/** Adds the offer to accept that loss to each problem of `checkDataIntact` that is about missing writes. */
export function offerBaselineLoss(
  context: MigrationContext,
  side: ActiveSide,
  problems: readonly Problem[],
): Problem[] {
  return problems.map((problem) =>
    areWritesMissing(problem) ? appendAlternative(problem, adviseAcceptingLoss(context, side)) : problem,
  );
}

/**
 * "Those copies" are the files that may still have the missing writes, which the problem's own advice has just
 * mentioned.
 */
function adviseAcceptingLoss(context: MigrationContext, side: ActiveSide): Advice {
  const loss = describeBaselineLoss(context, side);
  // The offer ends with a command to run. If the arguments ask for the other side, that command must also set `active`.
  const sideToActivate = side === context.args.active ? undefined : side;
  const offer = context.runtime.consent.offer(loss, sideToActivate);
  return advise`Or give up those copies, in an update with ${setting("active", side)} that does not finalize. ${offer}`;
}
