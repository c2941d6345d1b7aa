/**
 * The checks that come before an action is planned or resumed. `up` and the preview both call these functions.
 *
 * Add a check here, to a planner (`plan/forward.ts`, `plan/rollback.ts`) or as a step of the plan, and never to
 * `move.ts`: the preview would then pass where `up` fails.
 */
import { Refusal } from "../../engine/errors";
import type { Move } from "../../engine/operation";
import type { MigrationContext } from "../state/context";
import { checkResume } from "../session/check-run";
import { checkFinalize } from "../plan/finalize";
import { isStandby, type OperationRun } from "../state/history";
import { refuseNewClients } from "../plan/rollback";
import { refuseChangedForwarding } from "../preflight/forwarding";
import { refuseConflictingMigration } from "../session/other-migrations";

/** @throws Refusal if the arguments contradict what the journals say about these hosts */
export async function checkMigration({ runtime, args, history }: MigrationContext): Promise<void> {
  await refuseConflictingMigration(runtime, args, history);
  refuseChangedForwarding(args, history);
}

/** @throws Refusal if the unfinished run must not continue with these arguments */
export async function checkBeforeResume(
  context: Pick<MigrationContext, "runtime" | "args">,
  run: OperationRun<Move>,
): Promise<void> {
  checkResume(run, context.args);
  if (isStandby(run)) await refuseNewClients(context);
}

/** @throws Refusal if finalizing would cut off a client or delete data */
export async function checkBeforeFinalize(context: MigrationContext): Promise<void> {
  const problems = await checkFinalize(context);
  if (problems.length > 0) throw new Refusal(problems);
}
