/** The file on each member of an ensemble that names its finalized migration. Such an ensemble is never removed. */
import { z } from "zod";
import type { Host } from "../host/contract";
import { removePath } from "../host/safe-paths";
import { createMigrationDirectory, STATE_DIRECTORY } from "./state-directory";

/** Up to 0.5.0, a host had one mark, which names no ensemble. `session/finalized.ts` finds out whose it is. */
export const LEGACY_MARK_FILE = `${STATE_DIRECTORY}/finalized.json`;

/** Validate the id strictly, because it comes from an untrusted file and becomes part of a path. */
export const migrationIdSchema = z.string().regex(/^migration-[0-9a-f]{12}$/);

const markSchema = z.object({ migration: migrationIdSchema });

export function getFinalizedMarkFile(ensembleId: string): string {
  return `${STATE_DIRECTORY}/finalized-${ensembleId}.json`;
}

/** @returns the id of the migration, or undefined without a valid mark */
export async function readFinalizedMark(host: Host, file: string): Promise<string | undefined> {
  const text = String((await host.readFile(file)) ?? "");
  try {
    return markSchema.safeParse(JSON.parse(text)).data?.migration;
  } catch {
    return undefined;
  }
}

export async function writeFinalizedMark(host: Host, file: string, migration: string): Promise<void> {
  const mark = { migration, journal: await createMigrationDirectory(host, migration) };
  await host.writeFile(file, `${JSON.stringify(mark)}\n`, { mode: "0600" });
}

/**
 * Removes the ensemble's mark from a host. The legacy mark is removed only if it names one of `finalizedIds`, because it may
 * belong to another ensemble on that host.
 * @param finalizedIds the ids of this ensemble's finalized migrations
 */
export async function removeFinalizedMarks(
  host: Host,
  ensembleId: string,
  finalizedIds: readonly string[],
): Promise<void> {
  const legacyId = await readFinalizedMark(host, LEGACY_MARK_FILE);
  if (legacyId !== undefined && finalizedIds.includes(legacyId)) await removePath(host, LEGACY_MARK_FILE);
  await removePath(host, getFinalizedMarkFile(ensembleId));
}
