/**
 * The checks that come before an action is planned. `up` and the preview both call these functions.
 *
 * Add a check here, to `preflight/migration-checks.ts` or as a step of the plan, and never to
 * `move.ts`: the preview would then pass where `up` fails.
 */
import { Refusal } from "../../engine/errors";
import type { MigrationContext } from "../state/context";
import { checkFinalize } from "../prepare/finalize";
import { requirePausedConsumersDeclared } from "../preflight/check-consumers";
import { refuseChangedForwarding } from "../preflight/forwarding";
import { refuseConflictingMigration } from "../session/other-migrations";

/** @throws Refusal if the arguments contradict what the journals say about these hosts */
export async function checkMigration({ runtime, args, history }: MigrationContext): Promise<void> {
  await refuseConflictingMigration(runtime, args, history);
  refuseChangedForwarding(args, history);
  requirePausedConsumersDeclared(args, history);
}

/** @throws Refusal if finalizing would cut off a client or delete data */
export async function checkBeforeFinalize(context: MigrationContext): Promise<void> {
  const problems = await checkFinalize(context);
  if (problems.length > 0) throw new Refusal(problems);
}
