/**
 * A move has stopped a consumer, and the consumer's repointing has then failed. Rather than stay stopped, the consumer may be able to
 * _return_ to its _origin_, the side that it was leaving. This file decides whether that is safe, and `return-to-origin.ts` does it.
 *
 * A return undoes the whole move without copying anything back. So it is safe only if all of this holds:
 * 1. The consumer's driver finds that it can start on the origin again.
 * 2. The move was a partial one, which has left the origin serving.
 * 3. Every consumer worked on the origin before the move, so undoing the move leaves none of them paused.
 * 4. No other consumer has begun its repointing.
 * 5. This consumer's repointing has changed nothing for good.
 */
import type { ReturnVerdict } from "../../consumers/driver";
import { getConsumerDriver, type Consumer } from "../../consumers/drivers";
import type { MigrationError } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { movesWholeEnsemble } from "../../engine/route";
import { buildConsumerContext } from "../../migration/declared-consumers";
import type { MigrationContext } from "../../migration/state/context";
import { readHistory, type History } from "../../migration/state/history";
import { isRepointed } from "../../migration/state/state-table";
import { mayHaveIrreversibleEffect } from "./irreversible-steps";

const UNSAFE: ReturnVerdict = { kind: "unsafe" };

/**
 * @param failure the error of the consumer's last repointing
 * @returns `safe`, `unsafe`, or `origin gone` if the driver finds the consumer's data on the origin damaged or unreadable
 */
export async function judgeReturn(
  context: MigrationContext,
  consumer: Consumer,
  failure: MigrationError,
): Promise<ReturnVerdict> {
  const { args, history } = context;
  // In any other state, the consumer already reaches the destination, or the move has not stopped it.
  if (history.getConsumerState(consumer.name) !== "stopped") return UNSAFE;

  const failedOperation = { kind: "repoint", to: history.active } as const;
  const driver = getConsumerDriver(consumer);
  const driverVerdict = await driver.canReturn?.(buildConsumerContext(context, consumer, failedOperation));
  // A driver without `canReturn` does not support a return.
  if (!driverVerdict) return UNSAFE;
  if (driverVerdict.kind !== "safe") return driverVerdict;

  const declared = args.consumers.map(({ name }) => name);
  return canUndoMove(history, { consumer: consumer.name, declared, failure }) ? driverVerdict : UNSAFE;
}

interface FailedRepointing {
  readonly consumer: string;
  /** The names of all consumers. */
  readonly declared: readonly string[];
  readonly failure: MigrationError;
}

/** Tests the conditions 2 to 5, which the journal answers. */
export function canUndoMove(history: History, { consumer, declared, failure }: FailedRepointing): boolean {
  const move = history.findLastMoveTo(history.active);
  if (!move || !isPartialMove(move)) return false;
  if (!didAllWorkBeforeMove(history, move, declared)) return false;

  const repointings = listRepointingsSinceMove(history);
  if (repointings.some((repointing) => concernsOtherConsumer(repointing, consumer))) return false;
  return !mayHaveIrreversibleEffect(repointings, failure);
}

function isPartialMove({ plan: { route } }: Run): boolean {
  if (!route) return false;
  return !movesWholeEnsemble(route);
}

/**
 * A consumer did not work before the move if it was still waiting for its repointing from an earlier move. Before the first move there
 * is nothing to wait for, so every consumer then counts as repointed.
 */
function didAllWorkBeforeMove({ runs }: History, move: Run, consumers: readonly string[]): boolean {
  const historyBeforeMove = readHistory(runs.slice(0, runs.indexOf(move)));
  return consumers.every((name) => isRepointed(historyBeforeMove.getConsumerState(name)));
}

/** Omits the repointings that were undone. */
export function listRepointingsSinceMove({ runs, lastMoveId }: History): Run[] {
  const since = runs.slice(runs.findIndex(({ id }) => id === lastMoveId) + 1);
  return since.filter(({ plan, outcome }) => plan.operation.kind === "repoint" && outcome !== "undone");
}

function concernsOtherConsumer({ plan: { operation } }: Run, consumer: string): boolean {
  return "consumer" in operation && operation.consumer !== consumer;
}
