/**
 * Builds the inputs that tell the provider of a `ZooKeeperEnsemble` about the migrations of its program. The program
 * constructs those migrations after the ensemble, so every input is a promise (`migration-links.ts`).
 *
 * Most inputs follow from the _handover_: how much of the care for the consumers has passed from the migration to its
 * target, which is this ensemble. The handover has three modes:
 *
 * - `none`: the migration looks after the consumers, or there is no migration.
 * - `checks-consumers`: the migration still looks after them. But the ensemble has `acceptLoss`, and so may restart on
 *   older data. Or a consumer has `stopDuringPause`, and so bears no restart at all. The ensemble checks them first.
 * - `owns-consumers`: the migration is finalized, and the ensemble repoints the consumers whenever its members change.
 *
 * The names of the inputs are stored in Pulumi's state, and cannot change.
 */
import { managedEnsembleSchema } from "../../core/migration/inputs/args";
import { FROM_MIGRATION_PROPERTY } from "../../providers/lifecycle/from-migration";
import {
  doesOutgoingMigrationWantDataHere,
  readFromIncomingMigration,
  type Handover,
  type MigrationLinks,
} from "./migration-links";
import type * as pulumi from "./sdk";
import { markSecrets } from "./secrets";

interface EnsembleSettings {
  /** The ensemble's own `inheritFrom`, or else its migration's. */
  readonly inheritFrom: unknown;
  /** Whether the program passes `consumers` to the ensemble itself, in which case the migration's are not used. */
  readonly hasOwnConsumers: boolean;
}

export function buildInputsFromMigrations(links: MigrationLinks, settings: EnsembleSettings): pulumi.Inputs {
  const handover = readHandover(links);
  // These inputs change when a migration is finalized, although the servers do not. They go into one property that Pulumi
  // hides from `--diff`, so that finalizing does not look like a change of the ensemble.
  const hiddenInputs = {
    // The source whose settings the ensemble adopts. After finalizing, that source may be switched off, so it is never
    // asked again, not even if all hosts of this ensemble are rebuilt.
    inheritFrom: handover.then((resolved) => (isFinalized(resolved) ? undefined : settings.inheritFrom)),
    ...buildConsumerInputs(handover, settings),
    // The migration to this ensemble is finalized, or is to be finalized by this update.
    finalizes: handover.then(isFinalized).then(toFlag),
    // A migration away from this ensemble has `active: source`. If a server of this ensemble is broken beyond repair, the
    // provider then postpones the repair instead of failing, which would block the rollback.
    isActiveSource: doesOutgoingMigrationWantDataHere(links).then(toFlag),
  };
  return {
    [FROM_MIGRATION_PROPERTY]: markSecrets(managedEnsembleSchema, hiddenInputs),
    // The argument `active` of the migration to this ensemble. Finalizing does not change it, so it need not be hidden.
    activeSide: readFromIncomingMigration(links, "activeSide"),
  };
}

async function readHandover(links: MigrationLinks): Promise<Handover> {
  return (await readFromIncomingMigration(links, "handover")) ?? { mode: "none" };
}

function isFinalized({ mode }: Handover): boolean {
  return mode === "owns-consumers";
}

function buildConsumerInputs(handover: Promise<Handover>, { hasOwnConsumers }: EnsembleSettings): object {
  if (hasOwnConsumers) return {};
  return {
    // The migration's consumers. There are none in the mode `none`.
    consumers: handover.then(({ consumers }) => consumers),
    onlyChecksConsumers: handover.then(({ mode }) => toFlag(mode === "checks-consumers")),
  };
}

/** In Pulumi's state, a flag that is not set is absent instead of false. */
function toFlag(isSet: boolean): true | undefined {
  return isSet ? true : undefined;
}
