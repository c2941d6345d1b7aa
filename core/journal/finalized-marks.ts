/** The file on each member of an ensemble that names its finalized migration. That migration's `destroy` leaves the ensemble running. */
import { z } from "zod";
import type { Host } from "../host/contract";
import { createMigrationDirectory, STATE_DIRECTORY } from "./state-directory";
import type { RecordKind } from "./stored-record";

/** Validate the id strictly, because it comes from an untrusted file and becomes part of a path. */
const migrationIdSchema = z.string().regex(/^migration-[0-9a-f]{12}$/);

export const FINALIZED_MARK: RecordKind<string> = {
  schema: z.object({ migration: migrationIdSchema }).transform(({ migration }) => migration),
  ifRemoved:
    'Then write {"migration":"migration-…"} into a new one, with the name of the migration\'s directory beside it. ' +
    "Without this file, pulumi destroy would remove the ensemble.",
};

/** @param id that of an ensemble which this package has installed, or else that of the migration */
export function getFinalizedMarkFile(id: string): string {
  return `${STATE_DIRECTORY}/finalized-${id}.json`;
}

/** Releases up to 0.5.0 gave a host one mark, whose name does not say which of its ensembles is finalized. */
export const EARLY_MARK_FILE = `${STATE_DIRECTORY}/finalized.json`;

export async function writeFinalizedMark(host: Host, file: string, migration: string): Promise<void> {
  const mark = { migration, journal: await createMigrationDirectory(host, migration) };
  await host.writeFile(file, `${JSON.stringify(mark)}\n`, { mode: "0600" });
}
