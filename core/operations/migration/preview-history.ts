/**
 * Before `pulumi up` decides on its actions, it corrects the journal's view of an unfinished move in two cases. A preview may not
 * write to the journal, so it makes the same corrections in memory.
 *
 * 1. A commit was interrupted before it opened any server to clients, and must not be resumed. `up` _withdraws_ the commit: it records
 *    it as never begun, so that the move can be undone.
 * 2. An undo was cancelled because it would lose data, and `acceptLoss` now accepts that loss. The move can then be undone after all.
 */
import { Refusal } from "../../engine/errors";
import { decideInterruptedCommit } from "../../migration/preflight/split-brain/interrupted-commit";
import { applyUndoConsent } from "../../migration/prepare/undo-losses";
import type { MigrationContext } from "../../migration/state/context";
import { readHistory, type History } from "../../migration/state/history";

/**
 * @returns the history from which `up` will decide its actions
 * @throws Refusal if an interrupted commit can neither be resumed nor withdrawn safely
 */
export async function predictHistory(context: MigrationContext): Promise<History> {
  const afterWithdrawal = await predictWithdrawal(context);
  return applyUndoConsent({ ...context, history: afterWithdrawal });
}

async function predictWithdrawal(context: MigrationContext): Promise<History> {
  const decision = await decideInterruptedCommit(context);
  if (decision.action === "refuse") throw new Refusal(decision.problems);
  if (decision.action !== "withdraw") return context.history;
  const begunSteps = decision.run.begunSteps.filter((step) => step !== decision.step);
  const runs = context.history.runs.map((run) => (run === decision.run ? { ...run, begunSteps } : run));
  return readHistory(runs);
}
