/**
 * What a driver is told about the earlier moves of its consumer. A *move* copies the data to the other ensemble, and a
 * *repointing* afterwards edits the consumer's files and restarts it. Either can be interrupted, so a consumer may be
 * between the two. The migration derives these values from the journal.
 */
import type { ActiveSide } from "../../engine/operation";
import type { JsonObject, Plan } from "../../engine/step";

/** What the journal records about one consumer. */
export interface ConsumerHistory {
  /** Whether the consumer is between a move and its repointing. */
  readonly precedingMove: PrecedingMove;
  readonly placement: ConsumerPlacement;
  /** False while a move or a repointing has left the writers paused, or the servers stopped. */
  readonly hasRunningWriters: boolean;
  /** Whether an unfinished repointing has run all resume commands since the last finished move. @default false */
  readonly hasResumedWriters?: boolean;
  /** Whether no repointing to the target has ever begun, not even one that was undone. */
  readonly knowsOnlySource: boolean;
  /** The hosts that were down during the last finished repointing, so that their files may name either side. */
  readonly deferredHosts: readonly string[];
  /** The hosts whose restart a repointing has attempted since the last finished move. @default none */
  readonly restartedHosts?: readonly string[];
  /** Returns the most recent result of the step with this id, from any run. */
  readonly findLastResult: (stepId: string) => LastStepResult | undefined;
}

/**
 * The last finished move, as long as the consumer still awaits its repointing after that move. The user may have declared the
 * consumer only after the move, whose `plan` then has no steps for it.
 */
export type PrecedingMove =
  /** No move has finished yet, or the consumer has been repointed since. */
  | { readonly kind: "none" }
  /** The consumer's files still name the old addresses, but it reaches the active side through them. */
  | { readonly kind: "forwarded"; readonly plan: Plan }
  /** The move has cut the consumer off from ZooKeeper. `id` identifies the move's run in the journal. */
  | { readonly kind: "fenced"; readonly id: string; readonly plan: Plan };

/** Which side the consumer's servers last used directly. Their data on the other side is older. */
export interface ConsumerPlacement {
  /** The destination of the last finished repointing, or the source if there was none. */
  readonly on: ActiveSide;
  /**
   * The destination of a later repointing that has passed its point of no return, but has not finished. Some servers
   * may have used that side too.
   */
  readonly perhapsOn?: ActiveSide;
}

export interface LastStepResult {
  readonly result: JsonObject;
  /** False if the step's run was undone, or began again at its first step, so that the result may be stale. */
  readonly isInEffect: boolean;
}
