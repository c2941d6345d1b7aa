/**
 * Finds out what the undo of an unfinished move would lose, so that the user can accept it with tokens in `acceptLoss`. Changes
 * nothing.
 *
 * An undo returns to the move's *origin*, the ensemble that it copied from, which is `history.active` until the move has
 * finished. That loses data in two cases: the origin no longer has what the move has copied (`origin-loss.ts`), or clients
 * have already written to the destination.
 *
 * If an undo finds such a loss, it is cancelled, and the journal marks the move as `kept`. From then on the move counts as
 * past its point of no return, so every command finishes it. It is undone after all only if the user sets `active` to the
 * origin, and accepts every loss.
 */
import type { Loss } from "../../engine/consent";
import { isPastPointOfNoReturn } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import { advise, OR, setting, type Advice } from "../../engine/remedy";
import { predictDestinationLoss } from "../../zookeeper/steps/undo/undo-guard";
import { getRecordedEnsemble } from "../inputs/sides";
import type { MigrationContext } from "../state/context";
import { readHistory, type History } from "../state/history";
import { findOriginLoss } from "./origin-loss";

/** Returns the advice, with its token, for each loss of the undo that the user has not accepted. */
export async function offerUndoLosses(context: MigrationContext): Promise<Advice[]> {
  const { runtime, args, history } = context;
  const origin = history.active;
  const mustChangeActive = history.pendingMove?.kept === true && args.active !== origin;
  // A token depends on the argument `active`, so it is computed for the arguments with which the user will pass it.
  const advisedArgs = mustChangeActive ? { ...args, active: origin } : args;
  const losses = await listUndoLosses({ ...context, args: advisedArgs });

  const settingHint = mustChangeActive ? advise`, with ${setting("active", origin)}` : "";
  const formatOffer = (loss: Loss) =>
    advise`${OR}If that cannot be repaired, the move can be undone at a loss${settingHint}.${formatStopClientsHint(loss)} ${runtime.consent.offer(loss)}`;
  return losses.filter((loss) => !runtime.consent.accepts(loss)).map(formatOffer);
}

function formatStopClientsHint(loss: Loss): string {
  const hasClientWrites = loss.kind === "discarded-writes" && loss.zxid !== undefined;
  return hasClientWrites ? " Stop the clients first, because each write changes the token." : "";
}

/** Returns the history without the move's mark `kept` if the user asks for the origin, and accepts every loss. */
export async function applyUndoConsent(context: MigrationContext): Promise<History> {
  const { runtime, args, history } = context;
  const { pendingMove, active: origin } = history;
  if (!pendingMove?.kept) return history;
  if (args.active !== origin || args.acceptLoss === undefined) return history;

  const losses = await listUndoLosses(context);
  const areLossesAccepted = losses.length > 0 && losses.every((loss) => runtime.consent.accepts(loss));
  if (!areLossesAccepted) return history;
  return readHistory(history.runs.map((run) => (run === pendingMove ? withoutKeptMark(run) : run)));
}

/** @returns no losses if no consent could make an undo possible, because the move has reached its commit */
async function listUndoLosses(context: MigrationContext): Promise<Loss[]> {
  const { runtime, history } = context;
  const move = history.pendingMove;
  if (!move || isPastPointOfNoReturn(withoutKeptMark(move))) return [];
  const destination = getRecordedEnsemble(runtime, history.runs, move.plan.operation.to);
  const losses = await Promise.all([
    findOriginLoss(context, move),
    predictDestinationLoss(move, destination),
  ]);
  return losses.filter((loss) => loss !== undefined);
}

function withoutKeptMark(move: Run): Run {
  return { ...move, kept: false };
}
