/** What the user's arguments ask of {@link next}. */
import type { MigrationArgs } from "../args";
import { hasSameChoices } from "./choices";
import type { Goal } from "./next";

export function goalOf(desired: MigrationArgs): Goal {
  return {
    active: desired.active,
    finalized: desired.finalized,
    acceptDataLoss: desired.acceptDataLoss,
    consumers: desired.consumers.map(({ name }) => name),
    isStillWanted: ({ plan }) => hasSameChoices(plan, desired),
  };
}
