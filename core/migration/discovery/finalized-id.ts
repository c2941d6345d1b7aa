/**
 * Finds out whether a migration is finalized, and which id it has, by reading the marks on the target's hosts
 * (`finalized-marks.ts`). The old hosts may be switched off or reused, so they are not contacted. A mark on a single
 * host suffices, because writing the marks is the last stage of finalizing.
 *
 * The user may remove `source` from a finalized migration, whose id then cannot be computed. So there are four cases:
 *
 * | target   | with `source`                                   | without `source`                                       |
 * | -------- | ----------------------------------------------- | ------------------------------------------------------ |
 * | managed  | the ensemble's mark, if it has the computed id  | the ensemble's mark, whichever id it has               |
 * | existing | the mark that is named after the computed id    | the first mark of any journal there that may be ours   |
 */
import { basename } from "node:path/posix";
import { defineProblem, Refusal } from "../../engine/errors";
import { advise, restore, UP } from "../../engine/remedy";
import type { WrittenEnsemble } from "../../zookeeper/config/args";
import { isManaged } from "../../zookeeper/config/target";
import { hasSource, type WrittenMigration } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";
import { discoverEnsembleWithoutSource } from "./discover-ensemble";
import { readMarksOnExistingTarget, readMarksOnManagedTarget, type Marks } from "./finalized-marks";
import { countPredecessors, findJournals, mayBeThisMigration } from "./series";

/**
 * @returns the migration's id, or undefined if the migration is not finalized yet
 * @throws Refusal if the migration is not finalized and `source` is omitted
 */
export async function findFinalizedId(written: WrittenMigration): Promise<string | undefined> {
  if (!hasSource(written)) return requireIdWithoutSource(written);
  const { target } = written;
  return isManaged(target) ? findIdOnManagedTarget(written, target) : findIdOnExistingTarget(written);
}

/** A managed target has only one mark, which another migration to that ensemble may have written. */
async function findIdOnManagedTarget(
  written: WrittenMigration,
  target: WrittenEnsemble,
): Promise<string | undefined> {
  const { migrationIds } = await readMarksOnManagedTarget(target);
  if (migrationIds.length === 0) return undefined;
  const idWithCurrentMembers = getMigrationId(written);
  if (migrationIds.includes(idWithCurrentMembers)) return idWithCurrentMembers;

  // The target's members may have changed since the migration got its id. Discovery finds the original ones.
  const discoveredTarget = await discoverEnsembleWithoutSource(target);
  const idWithOriginalMembers = getMigrationId({ ...written, target: discoveredTarget });
  return migrationIds.includes(idWithOriginalMembers) ? idWithOriginalMembers : undefined;
}

async function findIdOnExistingTarget(written: WrittenMigration): Promise<string | undefined> {
  // Several migrations between the same hosts are numbered, and the number is part of the id (`series.ts`).
  const predecessors = countPredecessors(written, await findJournals([written.target.hosts]));
  const id = getMigrationId({ ...written, target: { ...written.target, predecessors } });
  const { migrationIds } = await readMarksOnExistingTarget(written.target, [id]);
  return migrationIds[0];
}

/** @throws Refusal if there is no mark, because only a finalized migration may omit `source` */
async function requireIdWithoutSource(written: WrittenMigration): Promise<string> {
  const { migrationIds, unreachableHosts } = await readPossibleMarks(written);
  const [id] = migrationIds;
  if (id === undefined) throw new Refusal([sourceStillNeededProblem(unreachableHosts)]);
  return id;
}

/** Reads every mark that may be this migration's. */
async function readPossibleMarks(written: WrittenMigration): Promise<Marks> {
  const { target } = written;
  if (isManaged(target)) return readMarksOnManagedTarget(target);
  const journals = await findJournals([target.hosts]);
  // A journal's directory is named after its migration's id.
  const possibleIds = journals
    .filter(({ history }) => mayBeThisMigration(history, written))
    .map(({ folder }) => basename(folder));
  return readMarksOnExistingTarget(target, possibleIds);
}

const sourceStillNeededProblem = defineProblem("source-still-needed", (unreachable: readonly string[]) => ({
  where: "source",
  message:
    "this argument is missing, but no host of the target shows a finalized " +
    `migration${unreachable.length > 0 ? ` (${unreachable.join(", ")} cannot be reached)` : ""}. ` +
    "The source is needed until pulumi up has finalized the migration.",
  ...advise`Put ${restore("source")} back and run ${UP}. It can be removed afterwards.`,
}));
