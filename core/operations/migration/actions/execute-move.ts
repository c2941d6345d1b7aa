/**
 * Runs the plan of a new migration or rollback. The plan is journaled with a fingerprint of the arguments, from which a later command
 * can tell whether an interrupted move is still wanted. If a step fails, the move is undone where that is possible.
 */
import type { ConsumerState } from "../../../consumers/driver";
import type { Run } from "../../../engine/journal";
import type { Move } from "../../../engine/operation";
import type { Route } from "../../../engine/route";
import type { Plan } from "../../../engine/step";
import { recordArguments } from "../../../migration/plan/choices";
import type { MigrationSession } from "../../../migration/session/open";
import type { OperationRun } from "../../../migration/state/operation-run";
import { withUndoOnFailure } from "../failed-move";
import { prepareContinuation } from "../replicas";
import { prepareRelease } from "./release-consumers";

/** The finished run, unless the move could not use its standby's copy. The standby is then undone, and the move must be planned again. */
export type MoveOutcome = Run | "standby discarded";

export interface PlannedMove {
  readonly plan: Plan;
  readonly route: Route;
  /** What was observed of the consumers for the plan. */
  readonly consumers: readonly ConsumerState[];
}

export async function executeAsNewRun(session: MigrationSession, move: PlannedMove): Promise<Run> {
  const plan = recordArguments(move.plan, session.args);
  const afterCutover = prepareRelease(session, move);
  return withUndoOnFailure(session, move.route.to, () => session.run(plan, { afterCutover }));
}

/** Appends the plan to the run of a standby, which has already copied the data. */
export async function executeAfterStandby(
  session: MigrationSession,
  move: PlannedMove,
  standby: OperationRun<Move>,
): Promise<Run> {
  const plan = recordArguments(move.plan, session.args);
  const afterCutover = prepareRelease(session, move);
  await prepareContinuation(session, standby);
  return withUndoOnFailure(session, move.route.to, () =>
    session.continueStandby(standby, plan, { afterCutover }),
  );
}
