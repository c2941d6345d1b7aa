/**
 * Builds the inputs that tell the provider of a `ZooKeeperEnsemble` about the migrations of its program. The program
 * constructs those migrations after the ensemble, so every input is a promise (`migration-links.ts`).
 *
 * Most inputs follow from the _handover_, which says how much the migration to this ensemble leaves to the ensemble.
 * Their names are stored in Pulumi's state, and cannot change.
 *
 * | input            | meaning for the ensemble                          | `none` | `check-consumers` | `finalize` |
 * | ---------------- | ------------------------------------------------- | ------ | ----------------- | ---------- |
 * | `inheritFrom`    | adopt the settings of this source                 | set    | set               |            |
 * | `consumers`      | these are the migration's consumers               |        | set               | set        |
 * | `keepsConsumers` | only check them, as the migration keeps them      |        | true              |            |
 * | `finalizes`      | the migration is finalized, or is to be finalized |        |                   | true       |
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
    inheritFrom: dropOnceFinalized(settings.inheritFrom, handover),
    ...buildConsumerInputs(handover, settings),
    finalizes: setFlagInMode("finalize", handover),
    // This makes the provider postpone a repair that would fail, and would thereby block a rollback to this ensemble.
    isActiveSource: doesOutgoingMigrationWantDataHere(links).then(toFlag),
  };
  return {
    [FROM_MIGRATION_PROPERTY]: markSecrets(managedEnsembleSchema, hiddenInputs),
    activeSide: readFromIncomingMigration(links, "activeSide"),
  };
}

async function readHandover(links: MigrationLinks): Promise<Handover> {
  return (await readFromIncomingMigration(links, "handover")) ?? { mode: "none" };
}

/**
 * After finalizing, the source may be switched off. So it is never asked for its settings again, not even if all hosts of
 * this ensemble are rebuilt.
 */
async function dropOnceFinalized(inheritFrom: unknown, handover: Promise<Handover>): Promise<unknown> {
  const { mode } = await handover;
  return mode === "finalize" ? undefined : inheritFrom;
}

function buildConsumerInputs(handover: Promise<Handover>, { hasOwnConsumers }: EnsembleSettings): object {
  if (hasOwnConsumers) return {};
  return {
    consumers: handover.then(({ consumers }) => consumers),
    keepsConsumers: setFlagInMode("check-consumers", handover),
  };
}

async function setFlagInMode(
  wantedMode: Handover["mode"],
  handover: Promise<Handover>,
): Promise<true | undefined> {
  const { mode } = await handover;
  return toFlag(mode === wantedMode);
}

/** In Pulumi's state, a flag that is not set is absent instead of false. */
function toFlag(isSet: boolean): true | undefined {
  return isSet ? true : undefined;
}
