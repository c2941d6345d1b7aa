/**
 * Decides what a consumer's resource does once the data has moved, and which other consumers go first. Like `next.ts`, which
 * decides about the move itself, this reads only the journal's history. Pure.
 */
import type { ConsumerArgs } from "../../consumers/driver";
import { sortForRepointing } from "../../consumers/order";
import type { Run } from "../../engine/journal";
import type { Repointing } from "../../engine/operation";
import { listHostsDeferredBy } from "./consumer-state";
import type { History } from "./history";
import type { OperationRun } from "./operation-run";
import { CONSUMER_STATES, isRepointed } from "./state-table";

/** What a consumer's resource does once the data has moved. */
export type RepointAction =
  | { readonly kind: "nothing" }
  | { readonly kind: "resume"; readonly run: OperationRun<Repointing> }
  | { readonly kind: "repoint" };

/** @param isStillWanted whether an unfinished run still matches the arguments */
export function decideRepointAction(
  history: History,
  { consumer, to }: Pick<Repointing, "consumer" | "to">,
  isStillWanted: (run: Run) => boolean,
): RepointAction {
  const last = history.findLastRepointing(consumer);
  // A consumer that was never repointed still uses the source.
  const lastSide = last?.plan.operation.to ?? "source";
  if (lastSide !== to) return { kind: "repoint" };

  // No repointing is under way. A later move may still have paused the consumer again.
  if (!last || last.outcome !== undefined)
    return { kind: isRepointed(history.getConsumerState(consumer)) ? "nothing" : "repoint" };
  if (isResumable(history, last) && isStillWanted(last)) return { kind: "resume", run: last };
  // A `deferred` consumer is repointed except on hosts that were down. Its unfinished run was only for those that came
  // back, and need not be repeated here, because the next run finds such hosts by itself.
  return { kind: history.getConsumerState(consumer) === "deferred" ? "nothing" : "repoint" };
}

/**
 * Lists the consumers that await repointing and must go before the given one: its dependencies and, if it keeps working
 * meanwhile, the consumers that are paused. A rolling change can take hours, and must not prolong their pause.
 */
export function listEarlierRepointings<Consumer extends ConsumerArgs>(
  { getConsumerState }: History,
  consumers: readonly Consumer[],
  consumer: string,
): Consumer[] {
  if (isRepointed(getConsumerState(consumer))) return [];
  const canWrite = (name: string) => CONSUMER_STATES[getConsumerState(name)].writes === "continue";
  const pausedConsumers = canWrite(consumer) ? consumers.filter(({ name }) => !canWrite(name)) : [];
  const requestedConsumer = consumers.filter(({ name }) => name === consumer);
  const sorted = sortForRepointing(consumers, [...pausedConsumers, ...requestedConsumer]);
  const position = sorted.findIndex(({ name }) => name === consumer);
  return sorted.slice(0, position).filter(({ name }) => !isRepointed(getConsumerState(name)));
}

/** Whether the rest of an unfinished repointing's plan is still right. */
function isResumable(history: History, repointing: Run): boolean {
  // A later move has paused the consumer again, which the completed steps of this run do not undo.
  const move = history.findLastMoveTo(history.active);
  if (move && history.runs.indexOf(move) > history.runs.indexOf(repointing)) return false;
  // The rest of a run that has deferred hosts would be wrong about those that have returned since.
  if (listHostsDeferredBy(repointing).length > 0) return false;
  return !hasLostStepOutcome(repointing);
}

/** Whether the run was interrupted in the middle of a step that demands a new plan in that case. */
function hasLostStepOutcome({ begunSteps, entries }: Run): boolean {
  const findLastEntry = (id: string) => entries.findLast((entry) => "step" in entry && entry.step === id);
  return begunSteps.some(
    ({ id, replansIfInterrupted }) => replansIfInterrupted && findLastEntry(id)?.event === "intent",
  );
}
