/** What the user's arguments ask of {@link next}. */
import type { MigrationDesired } from "../desired";
import { fingerprintOf } from "./corrected";
import type { Wish } from "./next";

export function wishOf(desired: MigrationDesired): Wish {
  return {
    active: desired.active,
    finalized: desired.finalized,
    acceptDataLoss: desired.acceptDataLoss,
    consumers: desired.consumers.map(({ name }) => name),
    isStillWanted: ({ plan }) => plan.choices === fingerprintOf(desired, plan.operation),
  };
}
