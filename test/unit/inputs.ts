/** The types of the arguments as the user writes them, before the schemas convert them. */
import type { z } from "zod";
import type { consumerSchema } from "../../core/consumers/drivers";
import { migrationSchema, type repointSchema } from "../../core/migration/state/schema";
import type { monitoringSchema } from "../../core/operations/monitoring/monitoring-args";
import { type ensembleSchema, existingEnsembleSchema } from "../../core/zookeeper/config/args";
import { completeMigration } from "../../core/migration/state/args";
import { completeExistingArgs } from "../../core/zookeeper/discovery/complete";

export type EnsembleInput = z.input<typeof ensembleSchema>;
export type ConsumerInput = z.input<typeof consumerSchema>;
export type MigrationInput = Omit<z.input<typeof migrationSchema>, "source" | "target" | "consumers"> & {
  readonly source?: z.input<typeof existingEnsembleSchema> | EnsembleInput;
  readonly target: EnsembleInput;
  readonly consumers?: readonly ConsumerInput[] | Readonly<Record<string, ConsumerInput>>;
};
export type RepointInput = Omit<z.input<typeof repointSchema>, "migration"> & MigrationProperty;
export type MonitoringInput = Omit<z.input<typeof monitoringSchema>, "migration"> & MigrationProperty;

interface MigrationProperty {
  readonly migration: MigrationInput;
}

/**
 * Parses and completes the arguments without discovering anything on a host.
 * @throws ZodError, Refusal
 */
export const parseMigration = (written: object) => completeMigration(migrationSchema.parse(written));
export const parseExistingEnsemble = (written: unknown) =>
  completeExistingArgs(existingEnsembleSchema.parse(written));
