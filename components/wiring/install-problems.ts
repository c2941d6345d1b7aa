/**
 * Lets one preview show the problems of both a new ensemble and its migration. Pulumi stops at the first `check` that
 * fails, so the ensemble's problems would otherwise hide those of the migration.
 *
 * 1. In a preview, an ensemble with a migration that is not finalized gets an empty list as its input `installProblems`.
 * 2. The ensemble's `check` fills that list instead of failing.
 * 3. Pulumi returns the list as an output. The migration takes it as an input, and reports the problems of both.
 */
import type { Problem } from "../../core/engine/errors";
import { INSTALL_PROBLEMS_PROPERTY } from "../../providers/lifecycle/lifecycle";
import { readOutput } from "./deferred";
import { readFromIncomingMigration, type MigrationLinks } from "./migration-links";
import * as pulumi from "./sdk";

/**
 * What keeps a managed target from being installed, or undefined if nothing does. It is a promise, because an output would
 * add a dependency that a saved plan records.
 */
export type InstallProblems = Promise<readonly Problem[] | undefined>;

/** Step 1. */
export function buildInstallProblemsInput(links: MigrationLinks): pulumi.Inputs {
  if (!pulumi.isDryRun()) return {};
  return { [INSTALL_PROBLEMS_PROPERTY]: offerEmptyList(links) };
}

async function offerEmptyList(links: MigrationLinks): Promise<[] | undefined> {
  const hasOpenMigration = await readFromIncomingMigration(links, "isOpen");
  return hasOpenMigration ? [] : undefined;
}

/** Step 3. */
export async function readInstallProblems(ensemble: pulumi.Resource): InstallProblems {
  // Pulumi gives a resource an output for each of its inputs, so this output exists only in a preview.
  const output: unknown = Reflect.get(ensemble, INSTALL_PROBLEMS_PROPERTY);
  if (!output) return undefined;
  // Pulumi itself reports a failed registration.
  const problems = await readOutput(output).catch(() => undefined);
  return Array.isArray(problems) && problems.length > 0 ? (problems as Problem[]) : undefined;
}
