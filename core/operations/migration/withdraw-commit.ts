/**
 * A commit is a move's point of no return, so an interrupted commit is normally resumed. That is _unsafe_ if somebody has since
 * restarted the ensemble that the move was leaving, or if the destination cannot take over, for example because it has lost its data.
 *
 * If such a commit has not opened any server to clients yet, it is _withdrawn_: the journal records it as never begun. That changes no
 * server, but the move can then be undone. `interrupted-commit.ts` asks the hosts and decides.
 */
import { Refusal } from "../../engine/errors";
import { getOppositeSide, type Move } from "../../engine/operation";
import { decideInterruptedCommit } from "../../migration/preflight/split-brain/interrupted-commit";
import type { MigrationSession } from "../../migration/session/open";
import type { OperationRun } from "../../migration/state/operation-run";

/**
 * @param options.cannotOpen whether a repetition of the commit has just failed to open the destination
 * @returns whether a commit was withdrawn
 * @throws Refusal if a commit can neither be resumed nor withdrawn safely
 */
export async function withdrawUnsafeCommit(
  session: MigrationSession,
  options?: { readonly cannotOpen: boolean },
): Promise<boolean> {
  const decision = await decideInterruptedCommit(await session.readContext(), options);
  if (decision.action === "refuse") throw new Refusal(decision.problems);
  if (decision.action !== "withdraw") return false;
  session.progress.log("the interrupted commit has opened no server to clients, and is withdrawn");
  await session.withdrawStep(decision.run, decision.step);
  return true;
}

/**
 * Like {@link withdrawUnsafeCommit}, but also gives up a destination that merely has no leader.
 *
 * `pulumi up` does that only if the argument `active` asks for the side that the move was leaving. A recovery wants whichever side can
 * serve, so it always decides as if `active` asked for that side.
 */
export async function withdrawUnsafeCommitForRecovery(
  session: MigrationSession,
  run: OperationRun<Move>,
): Promise<void> {
  const origin = getOppositeSide(run.plan.operation.to);
  await withdrawUnsafeCommit(session.withArguments({ ...session.args, active: origin }));
}
