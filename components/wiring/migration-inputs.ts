/**
 * The inputs that a `ZooKeeperEnsemble` gets from the migrations of its program. The program constructs those migrations
 * after the ensemble, and each then adds itself to the ensemble's `MigrationLinks` (see `link-ensembles.ts`). So all of
 * these inputs are promises, which resolve in the event loop's next turn.
 */
import { managedEnsembleSchema } from "../../core/migration/inputs/args";
import { FROM_MIGRATION_PROPERTY } from "../../providers/lifecycle/from-migration";
import { INSTALL_PROBLEMS_PROPERTY } from "../../providers/lifecycle/lifecycle";
import type { Ensemble } from "../arguments";
import { Dependents } from "./dependents";
import type { Arguments } from "./inputs";
import * as pulumi from "./sdk";
import { markSecrets } from "./secrets";

export interface MigrationLinks {
  /** Each migration to the ensemble adds what it needs of its target. */
  readonly incoming: Dependents<MigrationNeeds>;
  /** Each open migration from the ensemble adds whether it has `active: source`. */
  readonly outgoing: Dependents<Promise<boolean>>;
}

/** What a migration needs of its target. The ensemble's own arguments take precedence. */
export interface MigrationNeeds extends Pick<Arguments<Ensemble>, "startsWithData" | "inheritFrom"> {
  /** With `source`, changes and repairs of the ensemble wait until the rollback is done. */
  readonly activeSide: pulumi.Input<"source" | "target">;
  /** False if `finalized` is a plain `true`. Unlike `handover`, this is known without waiting for an output. */
  readonly isOpen: boolean;
  readonly handover: Promise<Handover>;
}

/** How much a migration hands over to its target. */
export interface Handover {
  /**
   * - `none`: the migration's repointings look after the consumers.
   * - `check-consumers`: they still do, but the ensemble checks the consumers before it restarts on older data.
   * - `finalize`: the migration ends, and the ensemble repoints the consumers whenever its members change.
   */
  readonly mode: "none" | "check-consumers" | "finalize";
  /** Absent in the mode `none`, or if the migration has no consumers. */
  readonly consumers?: object;
}

export function createMigrationLinks(ensembleName: string): MigrationLinks {
  return { incoming: new Dependents(ensembleName), outgoing: new Dependents(ensembleName) };
}

/** Resolves to one need of the migration to the ensemble, or to undefined if the program has no such migration. */
export async function readNeed<Key extends keyof MigrationNeeds>(
  links: MigrationLinks,
  key: Key,
): Promise<MigrationNeeds[Key] | undefined> {
  const migrations = await links.incoming.collected;
  // Of several migrations to one ensemble, the last open one counts. If all are finalized, the last one does.
  const current = migrations.findLast(({ isOpen }) => isOpen) ?? migrations.at(-1);
  return current?.[key];
}

interface EnsembleSettings {
  /** The ensemble's own `inheritFrom`, or else its migration's. */
  readonly inheritFrom: unknown;
  /** Whether the program passes `consumers` to the ensemble itself, in which case the migration's are not used. */
  readonly hasOwnConsumers: boolean;
}

/** Builds the inputs that tell the provider about the ensemble's migrations. */
export function buildInputsFromMigrations(links: MigrationLinks, settings: EnsembleSettings): pulumi.Inputs {
  const inputs: pulumi.Inputs = {
    [FROM_MIGRATION_PROPERTY]: markSecrets(managedEnsembleSchema, buildHiddenInputs(links, settings)),
    activeSide: readNeed(links, "activeSide"),
  };
  if (pulumi.isDryRun()) inputs[INSTALL_PROBLEMS_PROPERTY] = offerProblemList(links);
  return inputs;
}

/**
 * These inputs change when a migration is finalized, although the servers do not. They go into one property that Pulumi
 * hides from `--diff`, so that finalizing does not look like a change of the ensemble.
 */
function buildHiddenInputs(
  links: MigrationLinks,
  { inheritFrom, hasOwnConsumers }: EnsembleSettings,
): object {
  const handover = readHandover(links);
  return {
    // After finalizing, the source may be switched off. So it is never asked for its settings again, not even if all
    // hosts of this ensemble are rebuilt.
    inheritFrom: handover.then(({ mode }) => (mode === "finalize" ? undefined : inheritFrom)),
    consumers: hasOwnConsumers ? undefined : handover.then(({ consumers }) => consumers),
    keepsConsumers: hasOwnConsumers
      ? undefined
      : handover.then(({ mode }) => toFlag(mode === "check-consumers")),
    finalizes: handover.then(({ mode }) => toFlag(mode === "finalize")),
    isActiveSource: isActiveSourceOfAny(links).then(toFlag),
  };
}

async function readHandover(links: MigrationLinks): Promise<Handover> {
  return (await readNeed(links, "handover")) ?? { mode: "none" };
}

async function isActiveSourceOfAny(links: MigrationLinks): Promise<boolean> {
  const answers = await Promise.all(await links.outgoing.collected);
  return answers.includes(true);
}

/** In Pulumi's state, a flag that is not set is absent instead of false. */
function toFlag(isSet: boolean): true | undefined {
  return isSet ? true : undefined;
}

/**
 * Pulumi stops at the first `check` that fails, so in a preview the ensemble's problems would hide those of its migration.
 * An ensemble with an open migration therefore gets an empty list, which its `check` fills instead of failing. The
 * migration then reports the problems of both.
 */
async function offerProblemList(links: MigrationLinks): Promise<[] | undefined> {
  const hasOpenMigration = await readNeed(links, "isOpen");
  return hasOpenMigration ? [] : undefined;
}
