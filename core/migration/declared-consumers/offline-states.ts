/**
 * Makes up the consumers' states for offline plans. A driver plans its steps from a consumer's state, which is normally
 * observed on the hosts. An offline plan contacts no host, so it works with whatever is known already:
 *
 * | function                | is for                                             | what is known                    |
 * | ----------------------- | -------------------------------------------------- | -------------------------------- |
 * | `listOfflineConsumers`  | any plan that follows from the arguments alone     | only the arguments               |
 * | `predictStateAfterMove` | the rollback plan in the preview of a migration    | the facts from before the move   |
 * | `listConsumersOnTarget` | the rollback plan in the report after a migration  | the step results in the journal  |
 */
import type { ConsumerHistory, ConsumerState } from "../../consumers/driver";
import type { MigrationArgs } from "../inputs/args";
import type { History } from "../state/history";

export function listOfflineConsumers({ consumers }: Pick<MigrationArgs, "consumers">): ConsumerState[] {
  return consumers.map((consumer) => ({ consumer }));
}

/**
 * The facts that were observed before the migration will be out of date after it. So they are passed as `earlierFacts`,
 * from which a driver takes only what a move does not change.
 */
export function predictStateAfterMove({ consumer, facts }: ConsumerState): ConsumerState {
  return { consumer, earlierFacts: facts };
}

/** Assumes that every consumer has been completely repointed to the target, and works there. */
export function listConsumersOnTarget(
  { consumers }: Pick<MigrationArgs, "consumers">,
  { findLastResult }: History,
): ConsumerState[] {
  const past: ConsumerHistory = {
    // A move counts as preceding only while the consumer still awaits its repointing.
    precedingMove: { kind: "none" },
    placement: { on: "target" },
    hasRunningWriters: true,
    // This is true only for a consumer whose repointing to the target has never begun.
    knowsOnlySource: false,
    deferredHosts: [],
    findLastResult,
  };
  return consumers.map((consumer) => ({ consumer, past }));
}
