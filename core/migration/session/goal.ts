/** What the user's arguments ask of {@link next}. */
import type { MigrationArgs } from "../state/args";
import { hasSameChoices } from "../plan/choices";
import type { Goal } from "../state/next";

export function goalOf(args: MigrationArgs): Goal {
  return {
    active: args.active,
    finalized: args.finalized,
    acceptDataLoss: args.acceptDataLoss,
    consumers: args.consumers.map(({ name }) => name),
    isStillWanted: ({ plan }) => hasSameChoices(plan, args),
  };
}
