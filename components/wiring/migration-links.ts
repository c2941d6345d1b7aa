/**
 * What a `ZooKeeperEnsemble` is told about the migrations of its program. The program constructs those migrations after
 * the ensemble, and each then adds itself to the ensemble's `MigrationLinks` (`link-ensembles.ts`). So the ensemble gets
 * promises, which resolve in the event loop's next turn.
 *
 * A migration is _open_ unless the program passes a plain `finalized: true` to it.
 */
import type { Ensemble } from "../arguments";
import { Dependents } from "./dependents";
import type { Arguments } from "./inputs";
import type * as pulumi from "./sdk";

export interface MigrationLinks {
  /** The migrations whose target is this ensemble. */
  readonly incoming: Dependents<IncomingMigration>;
  /** The open migrations whose source is this ensemble. */
  readonly outgoing: Dependents<OutgoingMigration>;
}

export interface IncomingMigration {
  readonly isOpen: boolean;
  /** The migration's `active`. With `source`, changes and repairs of the ensemble wait until the rollback is done. */
  readonly activeSide: pulumi.Input<"source" | "target">;
  /** The default for the ensemble's argument of this name, which keeps the servers stopped until they have the data. */
  readonly startsWithData?: Arguments<Ensemble>["startsWithData"];
  /** The default for the ensemble's argument of this name: the migration's source, whose settings the ensemble adopts. */
  readonly inheritFrom?: Arguments<Ensemble>["inheritFrom"];
  readonly handover: Promise<Handover>;
}

/** How much of the care for its consumers a migration hands over to its target. */
export interface Handover {
  /**
   * - `none`: the migration's `ConsumerRepoint` resources look after the consumers.
   * - `checks-consumers`: they still do, but the ensemble checks the consumers before a restart that could harm them.
   * - `owns-consumers`: the migration ends, and the ensemble repoints the consumers whenever its members change.
   */
  readonly mode: "none" | "checks-consumers" | "owns-consumers";
  /** Absent in the mode `none`, or if the migration has no consumers. */
  readonly consumers?: object;
}

interface OutgoingMigration {
  /** Whether the migration has `active: source`, which asks for a rollback to this ensemble if the data has left it. */
  readonly wantsDataHere: Promise<boolean>;
}

export function createMigrationLinks(ensembleName: string): MigrationLinks {
  return { incoming: new Dependents(ensembleName), outgoing: new Dependents(ensembleName) };
}

/** Resolves to one field of the migration to the ensemble, or to undefined if the program has no such migration. */
export async function readFromIncomingMigration<Field extends keyof IncomingMigration>(
  links: MigrationLinks,
  field: Field,
): Promise<IncomingMigration[Field] | undefined> {
  const migrations = await links.incoming.collected;
  // Of several migrations to one ensemble, the last open one counts. If all are finalized, the last one does.
  const current = migrations.findLast(({ isOpen }) => isOpen) ?? migrations.at(-1);
  return current?.[field];
}

export async function doesOutgoingMigrationWantDataHere(links: MigrationLinks): Promise<boolean> {
  const migrations = await links.outgoing.collected;
  const answers = await Promise.all(migrations.map(({ wantsDataHere }) => wantsDataHere));
  return answers.includes(true);
}
