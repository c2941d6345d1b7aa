/**
 * Remembers the strategy that `auto` chose, from the preview until the move. Pulumi checks a resource again after the
 * user confirms the preview, and passes nothing on from the first check, so the choice is stored in a file beside the
 * plan page.
 */
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { MigrationError } from "../../engine/errors";
import { getMigrationId, type MigrationArgs } from "../state/args";
import { resolveReportsDirectory } from "./report-files";

/** @returns undefined if no preview has chosen since the last move */
export async function readReviewedStrategy(args: MigrationArgs): Promise<string | undefined> {
  const text = await readFile(getStrategyPath(args), "utf8").catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return undefined;
    throw createUnusableFileError(args, error);
  });
  return text?.trim() || undefined;
}

/** @param strategy undefined to forget the last choice */
export async function writeReviewedStrategy(
  args: MigrationArgs,
  strategy: string | undefined,
): Promise<void> {
  // A failed deletion is harmless, because the next preview chooses again.
  if (strategy === undefined) return rm(getStrategyPath(args), { force: true }).catch(() => undefined);
  try {
    await mkdir(resolveReportsDirectory(args.reports), { recursive: true });
    await writeFile(getStrategyPath(args), `${strategy}\n`, { mode: 0o600 });
  } catch (error) {
    throw createUnusableFileError(args, error as Error);
  }
}

function getStrategyPath(args: MigrationArgs): string {
  return join(resolveReportsDirectory(args.reports), `plan-${getMigrationId(args)}.strategy`);
}

function createUnusableFileError(args: MigrationArgs, { message }: Error): MigrationError {
  return new MigrationError(
    "reviewed-strategy-unusable",
    `${getStrategyPath(args)}: found ${message}; expected a file that keeps the choice of strategy auto from the preview until ` +
      "pulumi up. Set reports to a folder that you can write, or set strategy to live or snapshot.",
  );
}
