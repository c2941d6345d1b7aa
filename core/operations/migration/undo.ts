/**
 * Takes back a move that has not reached its point of no return, so that the side it was leaving serves again. Unlike a
 * rollback, an undo copies no data: it reverses the steps that ran. `pulumi up`, `recover` and `standby` all use this file.
 */
import { listHostNames } from "../../arguments/hosts";
import { DecisionRequiredError } from "../../engine/advice";
import { ask, assumeIfUnknown } from "../../engine/ask";
import { getErrorText, MigrationError, Refusal } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { advise, type Advice } from "../../engine/remedy";
import { UndoFailed } from "../../engine/undo";
import { decideInterruptedCommit } from "../../migration/preflight/split-brain/interrupted-commit";
import { planOverdueHandBack } from "../../migration/prepare/hand-back";
import { offerUndoLosses } from "../../migration/prepare/undo-losses";
import { recordFailedWrites } from "../../migration/session/failed-writes";
import type { MigrationSession } from "../../migration/session/open";
import { hasBegunWriting } from "../../migration/state/begun-writes";
import type { AcceptedLoss } from "../../zookeeper/steps/definition/arguments";

interface UndoOptions {
  /** The destination of the move that is undone. */
  readonly to: ActiveSide;
  /** The loss of the origin's data that the operator has accepted. @default none */
  readonly accepted?: AcceptedLoss;
  /** Whether the run has failed in this process, a moment ago. @default false */
  readonly hasJustFailed?: boolean;
}

/**
 * Undoes a run. Failures on the hosts of `to`, which serve no clients, are logged and left for the next run.
 *
 * An existing target, which somebody else has installed, needs two more things after a complete undo: the journal records what the
 * run has written there, and the target is handed back to its owner.
 *
 * @returns the texts of the failures that are left for the next run, whether of the undo or of the hand-back
 * @throws UndoFailed if the undo fails on any other host
 */
export async function undoToleratingDestinationFailures(
  session: MigrationSession,
  run: Run,
  options: UndoOptions,
): Promise<readonly string[]> {
  const destinationHosts = new Set(listHostNames(session.args[options.to].hosts));
  try {
    await session.undoRun(run, options.accepted);
  } catch (error) {
    if (!hasFailedOnlyOn(destinationHosts, error)) throw error;
    const failureTexts = error.failures.map((failure) => getErrorText(failure.error));
    return leaveForNextRun(session, failureTexts);
  }
  await recordOwnWritesIfJustFailed(session, run, options);
  return handBackTargetIfUnused(session);
}

function hasFailedOnlyOn(hosts: ReadonlySet<string>, error: unknown): error is UndoFailed {
  return error instanceof UndoFailed && error.failures.every(({ step }) => hosts.has(step.host));
}

/** Logs the failures. @returns their texts, without duplicates */
function leaveForNextRun({ progress }: MigrationSession, failureTexts: readonly string[]): string[] {
  progress.log(`left for the next run to clean up: ${failureTexts.join("; ")}`);
  return [...new Set(failureTexts)];
}

/**
 * A failed partial move can leave znodes on an existing target. The hand-back may delete those, but none that the target's own
 * clients have written. So the journal records the target's current zxid as the end of the run's writes. That zxid is right only
 * just after the failure: a later process could not tell who else has written since.
 */
async function recordOwnWritesIfJustFailed(
  session: MigrationSession,
  run: Run,
  { to, hasJustFailed = false }: UndoOptions,
): Promise<void> {
  if (hasJustFailed && to === "target" && hasBegunWriting(run)) await recordFailedWrites(session);
}

/**
 * Hands an existing target back to its owner if no migration to it has finished, and no move or standby still needs it. This
 * cannot wait for `pulumi destroy`, because a first migration that has failed leaves no resource to destroy.
 * @returns the text of the failure that is left for the next run, if any
 */
async function handBackTargetIfUnused(session: MigrationSession): Promise<string[]> {
  const handBack = async () => {
    const plan = await planOverdueHandBack(await session.readContext());
    if (plan) await session.run(plan);
  };
  const outcome = await ask(handBack());
  if (outcome.state === "unknown") return leaveForNextRun(session, [outcome.error.text]);
  return [];
}

/**
 * Takes back an interrupted commit that must not be resumed, so that its move can be undone.
 * @param options.cannotOpen whether a repetition of the commit has just failed to open the destination
 * @returns whether a commit was taken back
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
 * A failed operation may leave a move that can be undone only by losing data. The operator should then be offered that undo, with
 * the tokens that consent to the loss.
 * @returns an error that has those offers as its advice, or `error` itself if there are none
 */
export async function appendUndoOffers(session: MigrationSession, error: unknown): Promise<unknown> {
  if (!(error instanceof MigrationError) || session.lost.aborted) return error;
  // Each problem of a refusal already has its own advice.
  if (error instanceof Refusal) return error;

  const findOffers = async () => offerUndoLosses(await session.readContext());
  const offers = assumeIfUnknown(await ask(findOffers()), []);
  if (offers.length === 0) return error;
  return new DecisionRequiredError("undo-loses-data", error.message, {
    cause: error,
    advice: joinOnNewLines(offers),
  });
}

/** Begins a new line before each offer, the first one included. */
function joinOnNewLines(offers: readonly Advice[]): Advice {
  // `advise` turns a line break in its template into a space, so the break has to be passed as a value.
  const lineBreak = "\n";
  let joined = advise``;
  for (const offer of offers) joined = advise`${joined}${lineBreak}${offer}`;
  return joined;
}
