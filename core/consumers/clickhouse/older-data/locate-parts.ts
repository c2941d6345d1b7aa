/**
 * Keeps track of a replica's *share*, the data parts that it contributes to a rebuilt ClickHouse table, while
 * `restore-table.ts` restores the replica. SYSTEM RESTORE REPLICA moves every part to the table's directory `detached/`,
 * and may leave some there. So the parts are checked before that statement, and searched for in `detached/` afterwards.
 *
 * A part is named `PARTITION_MINBLOCK_MAXBLOCK_LEVEL[_MUTATION]`, but the restore may rename it:
 *
 * | what has happened to `all_1_5_2` | its name in `detached/`                     |
 * | -------------------------------- | ------------------------------------------- |
 * | it was only moved                | `all_1_5_2`                                 |
 * | it was skipped as a duplicate    | `all_1_5_0`, without level and mutation     |
 * | it could not be attached         | `broken_all_1_5_2` or `attaching_all_1_5_2` |
 *
 * All these names contain the part's *block range*, `all_1_5`, by which a renamed part is recognized.
 */
import { defineProblem, formatTruncatedList, type Problem } from "../../../engine/errors";
import { listDetachedParts, readActiveParts } from "./read-parts";
import type { Share } from "./share";
import { formatTable, type Replica } from "./tables";

/**
 * Before the restore: refuses a share if one of its active parts has a namesake in `detached/`. The restore attaches
 * parts by name, so it would attach the namesake instead. A part that is detached and not active is no problem, because
 * an interrupted restore has moved it there.
 */
export async function checkPartNamesUnused(replica: Replica, { parts }: Share): Promise<Problem[]> {
  const detached = await listDetachedParts(replica);
  const active = await readActiveNames(replica);
  const taken = parts.filter((name) => detached.has(name) && active.has(name));
  return taken.length > 0 ? [partNameTakenProblem(replica, taken)] : [];
}

/** Before the restore: lists the parts of the share that are neither active nor detached. */
export async function listMissingParts(replica: Replica, { parts }: Share): Promise<string[]> {
  const active = await readActiveNames(replica);
  const detached = await listDetachedParts(replica);
  return parts.filter((name) => !active.has(name) && !detached.has(name));
}

async function readActiveNames(replica: Replica): Promise<Set<string>> {
  const parts = await readActiveParts(replica);
  return new Set(parts.map(({ name }) => name));
}

/**
 * After the restore: returns the present names of the share's parts that are still in `detached/`, oldest first. Pure.
 * @param detached all names in `detached/`
 */
export function selectUnattached(share: Share, detached: ReadonlySet<string>): string[] {
  // The share lists the replica's other parts too: those that were replaced (`outdated`), and those that were detached
  // before the rebuild (`unrelated`). They may have the block range of a wanted part, so they must not be matched.
  const otherParts = new Set([...share.outdated, ...share.unrelated]);
  const candidates = [...detached].filter((name) => !otherParts.has(name));
  const candidatesByRange = indexByBlockRange(candidates);

  const findPresentName = (part: string) =>
    detached.has(part) ? part : candidatesByRange.get(toBlockRange(part));
  return share.parts.map(findPresentName).filter((name) => name !== undefined);
}

/**
 * The first word of a name may be a prefix, as in `broken_all_1_5_2`, or the partition, as in `all_1_5_0`. The two cases
 * look alike, so each name is indexed under both readings.
 */
function indexByBlockRange(names: readonly string[]): Map<string, string> {
  const namesByRange = new Map<string, string>();
  for (const name of names) {
    const withoutFirstWord = name.replace(/^[a-z-]+_/, "");
    namesByRange.set(toBlockRange(withoutFirstWord), name);
    namesByRange.set(toBlockRange(name), name);
  }
  return namesByRange;
}

/** Returns the `all_1_5` of `all_1_5_2`. */
function toBlockRange(name: string): string {
  return name.split("_").slice(0, 3).join("_");
}

const MAX_LISTED_PARTS = 5;

const partNameTakenProblem = defineProblem(
  "clickhouse-part-name-taken",
  (replica: Replica, names: readonly string[]) => ({
    where: replica.server.host.name,
    message:
      `detached parts of ${formatTable(replica)} have the names of active ones: ` +
      `${formatTruncatedList(names, MAX_LISTED_PARTS)}. SYSTEM RESTORE REPLICA would attach these in their place.`,
    fix: "Move them out of detached/, and run the same command again. system.detached_parts has their paths.",
  }),
);
