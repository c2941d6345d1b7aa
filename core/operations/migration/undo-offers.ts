/**
 * A failed operation may leave a move that can be undone only by losing data. The operation's error then _offers_ that undo: its advice
 * says what would be lost, and has the token with which the operator can accept the loss.
 */
import { DecisionRequiredError } from "../../engine/advice";
import { ask, assumeIfUnknown } from "../../engine/ask";
import { MigrationError, Refusal } from "../../engine/errors";
import { advise, type Advice } from "../../engine/remedy";
import { offerUndoLosses } from "../../migration/prepare/undo-losses";
import type { MigrationSession } from "../../migration/session/open";

/** @returns an error that has the offers as its advice, or `error` itself if there are none */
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
