/** Converts the user's arguments to the goal that `state/next.ts` decides from. */
import { isHalfOfSourceRetired, type MigrationArgs } from "../inputs/args";
import { hasSameChoices } from "../plan/choices";
import type { Goal } from "../state/next";

export function toGoal(args: MigrationArgs): Goal {
  return {
    active: args.active,
    finalized: args.finalized,
    isSourceRetired: isHalfOfSourceRetired(args),
    consumers: args.consumers.map(({ name }) => name),
    isStillWanted: ({ plan }) => hasSameChoices(plan, args),
  };
}
