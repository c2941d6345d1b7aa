/** The wording of the refusals in the table of `allowed-operations.ts`. Pure. */
import { defineProblem } from "../../engine/errors";
import {
  activate,
  advise,
  applySetting,
  DESTROY,
  DISCARD_STANDBY,
  moveOption,
  OR,
  restore,
  SAME_COMMAND,
  setting,
  unset,
  UP,
  type Advice,
} from "../../engine/remedy";
import type { Situation } from "./situation";

/** An operation that the table refuses, with the situation of its stack. */
export interface Refused extends Situation {
  /** The argument or command that has requested the operation. */
  readonly where: string;
  /** The subject of "… is refused", such as `a request to change the version`. */
  readonly change: string;
  /** Whether the ensemble is the target of a migration in its stack. @default false */
  readonly isTarget?: boolean;
}

/** Names an argument whose change must be undone. A stack without `version` changes it through `distribution`. */
export function restoreArgument(name: string): Advice {
  return restore(name, name === "version" ? "distribution (and version, if it is set)" : name);
}

export const rollbackClosed = defineProblem("rollback-after-finalize", ({ where }: Refused) => ({
  where,
  message: "the migration is finalized, which has closed the rollback for good.",
  ...advise`Set ${setting("active", "target")} and ${setting("finalized", true)} again; destroy then removes the resources and touches no host.`,
}));

export const finalizedRemoved = defineProblem("finalized-removed", ({ where }: Refused) => ({
  where,
  message: "the migration is finalized, and that cannot be taken back.",
  ...advise`Run ${applySetting("finalized", true)}. To migrate these servers again, use a new stack.`,
}));

export const finalizedTooEarly = defineProblem("finalized-too-early", ({ where, description }: Refused) => ({
  where,
  message: `the migration cannot be finalized while ${description}. The data and every consumer must be on the target first.`,
  ...advise`Remove ${unset("finalized")} and run ${UP}; set it once that is done. Nothing was changed.`,
}));

export const standbyDuringMove = defineProblem(
  "standby-during-move",
  ({ where, change, description }: Refused) => ({
    where,
    message: `${change} is refused while ${description}. One ensemble must serve all consumers first.`,
    ...advise`Run ${UP} to finish or undo the move, and then start the standby.`,
  }),
);

export const changeDuringStandby = defineProblem(
  "change-during-standby",
  ({ where, change, description }: Refused) => ({
    where,
    message:
      `${change} is refused while ${description}. ` +
      "A standby replicates the data in advance, and its servers must not change until the cutover.",
    ...advise`Run ${DISCARD_STANDBY}, then ${SAME_COMMAND} again, and start a new standby.
      ${OR}Or take ${restore(where, "the change")} back until after the cutover.`,
  }),
);

export const changeDuringMove = defineProblem(
  "change-during-move",
  ({ where, change, description }: Refused) => ({
    where,
    message: `${change} is refused while ${description}. The move needs the ZooKeeper version and the members that it was planned with.`,
    ...advise`Undo your change to ${restoreArgument(where)}, and run ${UP} to finish or undo the move. Then make the change again.`,
  }),
);

export const changeBeforeFinalize = defineProblem("change-before-finalize", ({ where, change }: Refused) => ({
  where,
  message: `${change} is refused while the migration is not finalized. A rollback needs the ZooKeeper version that the migration was checked with.`,
  ...advise`Undo your change to ${restoreArgument(where)}, run ${UP} with ${setting("finalized", true)}, which ends the rollback, and then make this change.`,
}));

export const membersFixed = defineProblem("members-fixed-until-finalized", ({ where, active }: Refused) => ({
  where,
  message:
    "the target's members cannot change until the migration is finalized. A majority of them is enough to roll back or to finalize.",
  ...(active === "target"
    ? advise`Set ${restore(where)} back to its previous value. Then rebuild a dead member at its address, or roll back. To change the members,
        first run ${UP} with ${setting("finalized", true)}, which closes the rollback for good.`
    : advise`Set ${restore(where)} back to its previous value. ${OR}To use the other hosts, run ${DESTROY}, and then ${UP}.
        The source keeps serving. If the stack has other resources, such as machines, destroy only the ZooKeeperEnsemble,
        with --target URN --target-dependents.`),
}));

export const consumerAfterFinalize = defineProblem("consumer-after-finalize", ({ where }: Refused) => ({
  where,
  message:
    "finalized is true, but no journal on the target's reachable hosts shows this consumer as repointed, " +
    "and not all of its hosts show files that name the target. " +
    "Once a migration is finalized, it no longer gives any consumer the new addresses.",
  ...advise`If the migration is finalized, remove ${unset(where, "the consumer")} here until you have given it the new
    addresses yourself. ${OR}Otherwise remove ${unset("finalized")} and run ${UP} first.`,
}));

export const sourceRemovedEarly = defineProblem("source-removed-early", ({ where }: Refused) => ({
  where,
  message:
    "this argument is missing, but the stack's migration is not finalized. Removing the migration would roll it back.",
  ...advise`Put ${restore("source")} back, and run ${UP} with ${setting("finalized", true)}. It can be removed afterwards.
    If the old hosts are gone for good, also set ${moveOption("sourceRetired", true).fix}.`,
}));

export const ensembleInMigration = defineProblem(
  "ensemble-in-migration",
  ({ where, change, description }: Refused) => ({
    where,
    message: `${change} is refused while ${description}. The data must be back on the source before the ensemble is removed.`,
    ...advise`Nothing was changed. To continue, run ${UP}. ${OR}To roll back, run ${activate("source")}, then ${DESTROY}.`,
  }),
);

/** An ensemble that awaits its migration is in the state `installed` too, and is refused by the caller. */
export const restoreDuringMigration = defineProblem(
  "restore-during-migration",
  ({ description }: Situation) => ({
    where: "restoreFrom",
    message: `a backup cannot be restored while ${description}.`,
    ...advise`Remove ${unset("restoreFrom")}, and run ${UP}. Set it again once the migration is finalized.`,
  }),
);
