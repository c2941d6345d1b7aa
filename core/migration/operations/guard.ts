/**
 * What a failed move leaves behind, and what the user is told about it.
 *
 * A failed move forward is undone completely. No consumer has been repointed, so the untouched source can go on.
 *
 * A failed rollback is undone if nobody was fenced yet, or if it was refused (then only the user can decide). The
 * target keeps serving as before. After any other failure, the rollback stops and the consumers stay fenced, since the
 * next command continues it.
 *
 * In both directions, consumers that the last move had left fenced stay fenced, because they may be half repointed.
 * Nothing is undone once clients may write on the side that is joined.
 */
import { adviseDataLoss, commandFor, Ending, needsDecision, otherSide } from "../../engine/advice";
import { textOf, Refusal, MigrationError } from "../../engine/errors";
import { isPastReturn, StepFailed } from "../../engine/execute";
import { CannotUndo, UndoFailed } from "../../engine/undo";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { Session } from "../session/session";
import { hasFenced, readHistory } from "../state/history";
import type { MigrationArgs } from "../state/args";
import { requireVerified } from "./verification";

export interface Guarded {
  readonly args: MigrationArgs;
  readonly to: ActiveSide;
  /** Hosts that serve nobody while `to` is not active. If undoing fails there, it does no harm. */
  readonly destinationHosts: ReadonlySet<string>;
}

/** Carries out a move. */
export async function guard(
  session: Session,
  { args, to, destinationHosts }: Guarded,
  act: () => Promise<Run>,
): Promise<Run> {
  try {
    return await act();
  } catch (error) {
    if (!(error instanceof MigrationError) || session.lost.aborted) throw error;
    // The run was about to start over. Nothing has failed, so the caller goes on with it.
    if (error instanceof CannotUndo) throw error;
    const { pendingMove, standby } = readHistory(await session.runs());
    const failed = pendingMove ?? standby;
    if (!failed) throw error;
    // If only the writes of clients keep it from being undone, the user may give them up.
    const mayGiveUp = !isPastReturn({ ...failed, kept: false });
    if (isPastReturn(failed)) throw pastReturn(error, to, mayGiveUp);
    if (to === "source" && hasFenced(failed) && !isRefusal(error)) throw stoppedFenced(error);
    session.progress.say(`${error.text}; undoing what was done`);
    const leftOvers = await undoHarmless(session, failed, destinationHosts).catch((second: Error) => {
      if (!(second instanceof CannotUndo)) throw notUndone(error, second, to);
      throw pastReturn(
        new MigrationError(second.code, `${error.message}\n${second.message}`, { cause: error }),
        to,
        true,
      );
    });
    await requireVerified(session, args, error);
    const { awaitsRepointing, isReleased } = readHistory(await session.runs());
    const undone = {
      cause: error,
      leftOvers,
      fenced: args.consumers
        .map(({ name }) => name)
        .filter((name) => awaitsRepointing(name) && !isReleased(name)),
      hadFenced: hasFenced(failed),
    };
    throw to === "source" ? new RollbackRefused(undone) : moveUndone(undone);
  }
}

/**
 * Undoes a run. Failures on hosts that serve nobody are reported and left to the next run.
 * @throws UndoFailed if it fails on any other host
 */
export async function undoHarmless(
  session: Session,
  run: Run,
  destinationHosts: ReadonlySet<string>,
): Promise<readonly string[]> {
  try {
    await session.undoRun(run);
    return [];
  } catch (error) {
    if (
      !(error instanceof UndoFailed) ||
      !error.failures.every(({ step }) => destinationHosts.has(step.host))
    ) {
      throw error;
    }
    const leftOvers = error.failures.map(({ error: failure }) => textOf(failure));
    session.progress.say(`left for the next run to clean up: ${leftOvers.join("; ")}`);
    return [...new Set(leftOvers)];
  }
}

/** Whether it is about how things are, so that trying again changes nothing. */
export function isRefusal(error: MigrationError): boolean {
  return error instanceof Refusal || (error instanceof StepFailed && error.cause instanceof Refusal);
}

/**
 * The move failed after clients had been let in on the side that is joined.
 * @param mayGiveUp whether `acceptDataLoss` lets the user undo it all the same
 */
function pastReturn(cause: Error, to: ActiveSide, mayGiveUp: boolean): Ending {
  const giveUp = mayGiveUp ? ` If the ${to} cannot be repaired, ${adviseDataLoss(to)}` : "";
  return new Ending("past-point-of-no-return", {
    facts: `${cause.message}\nThe ${to} has all the data, and clients may write there already. So nothing is undone.`,
    advice: `Fix the cause, start each of its servers that is down, and run the same command again.${giveUp}`,
    cause,
  });
}

interface Undone {
  readonly cause: Error;
  readonly leftOvers: readonly string[];
  /** Consumers that were fenced before the move began. */
  readonly fenced: readonly string[];
  /** Whether the move had fenced anybody itself. */
  readonly hadFenced: boolean;
}

/** The move failed, and everything is as it was before. */
export function moveUndone({ cause, leftOvers, fenced }: Undone): Ending {
  const [consumers, advice] =
    fenced.length === 0
      ? ["were resumed", "Fix the cause and run pulumi up again."]
      : [
          `are as they were before: ${fenced.join(", ")} fenced by a rollback that did not end`,
          `Go on: fix the cause and run pulumi up again. Roll back: ${commandFor("source")} resumes them there.`,
        ];
  return new Ending("move-undone", {
    facts: `${cause.message}\nNo consumer was repointed: the source serves again, untouched, and its consumers ${consumers}.`,
    advice: `${advice}${formatLeftOvers(leftOvers)}`,
    cause,
  });
}

/** The rollback would lose something, or cannot be planned as things are. The target keeps serving. */
export class RollbackRefused extends Ending {
  readonly hadFenced: boolean;

  constructor({ cause, leftOvers, fenced, hadFenced }: Undone) {
    const stay =
      fenced.length === 0
        ? ""
        : `Still fenced since the move forward: ${fenced.join(", ")}; pulumi up with active: target resumes them there. `;
    super("rollback-refused", {
      facts: `${cause.message}\nNothing was moved: the target still serves, with all its data, and the writers that this run paused go on.`,
      advice: `${stay}Decide as described above, then run the same command again.${formatLeftOvers(leftOvers)}`,
      cause,
    });
    this.hadFenced = hadFenced;
  }
}

/** A repointing failed, and the user had chosen to roll back in this case. */
export function rolledBack(cause: Error): Ending {
  return new Ending("rolled-back", {
    facts:
      `${reasonOf(cause)}\nRolled back, as onFailure: rollBack asks for: the source serves again with everything that was written ` +
      "since, every consumer works with it, and its writers go on.",
    advice: "Fix the cause and run pulumi up again.",
    cause,
  });
}

/** A repointing failed, and the rollback that the user had chosen for this case failed too. */
export function notRolledBack(cause: Error, second: Error): Ending {
  // The arguments still say `active: target`, so here the same command does not go on with the rollback.
  const why = second instanceof Ending ? second.facts : second.message;
  return new Ending("not-rolled-back", {
    facts: `${reasonOf(cause)}\nRolling back, as onFailure: rollBack asks for, failed too: ${why}\nConsumers may still be fenced.`,
    advice: `Fix the cause. Then go on with the rollback: ${commandFor("source")}. Or try the target again: pulumi up.`,
    cause,
  });
}

/** What failed, without the advice for users who do not roll back. */
function reasonOf(error: Error): string {
  return error.cause instanceof Error ? error.cause.message : error.message;
}

/** The move failed, and so did undoing it. */
function notUndone(cause: Error, second: Error, to: ActiveSide): Ending {
  const other = otherSide(to);
  const advice = `Fix that first. Then the same command goes on to the ${to}, and ${commandFor(other)} stays on the ${other}.`;
  return new Ending("not-undone", {
    facts: `${cause.message}\nUndoing it failed too: ${second.message}\nConsumers may still be fenced.`,
    advice: needsDecision(second) ? "" : advice,
    cause: second,
  });
}

/** The rollback failed while the only complete copy of the data was being moved. */
function stoppedFenced(cause: Error): Ending {
  const advice =
    "The same command again goes on with the rollback; pulumi up with active: target makes the target serve again, " +
    "even if a host is gone for good; then rolling back is planned without it.";
  return new Ending("rollback-stopped-fenced", {
    facts: `${cause.message}\nThe consumers stay fenced, nothing is lost.`,
    advice: needsDecision(cause) ? "" : advice,
    cause,
  });
}

function formatLeftOvers(leftOvers: readonly string[]): string {
  if (leftOvers.length === 0) return "";
  return `\nLeft for the next run to clean up (the active side does not need these hosts): ${leftOvers.join("; ")}`;
}
