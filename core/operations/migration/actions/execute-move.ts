/**
 * Runs the plan of a new migration or rollback. The plan is journaled with a fingerprint of the arguments, from which a later command
 * can tell whether an interrupted move is still wanted. If a step fails, the move is undone where that is possible.
 */
import type { Run } from "../../../engine/journal";
import type { ActiveSide, Move } from "../../../engine/operation";
import type { Plan } from "../../../engine/step";
import { recordArguments } from "../../../migration/plan/choices";
import type { MigrationSession } from "../../../migration/session/open";
import type { OperationRun } from "../../../migration/state/operation-run";
import { withUndoOnFailure } from "../failed-move";
import { prepareContinuation } from "../replicas";

/** The finished run, unless the move could not use its standby's copy. The standby is then undone, and the move must be planned again. */
export type MoveOutcome = Run | "standby discarded";

export async function executeAsNewRun(
  session: MigrationSession,
  planned: Plan,
  { to }: { readonly to: ActiveSide },
): Promise<Run> {
  const plan = recordArguments(planned, session.args);
  return withUndoOnFailure(session, to, () => session.run(plan));
}

/** Appends the plan to the run of a standby, which has already copied the data. */
export async function executeAfterStandby(
  session: MigrationSession,
  planned: Plan,
  { to, standby }: { readonly to: ActiveSide; readonly standby: OperationRun<Move> },
): Promise<Run> {
  const plan = recordArguments(planned, session.args);
  await prepareContinuation(session, standby);
  return withUndoOnFailure(session, to, () => session.continueStandby(standby, plan));
}
