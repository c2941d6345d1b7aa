/**
 * Chooses from the replicas of a ClickHouse table a set of parts that holds every row exactly once, so that the table can be
 * rebuilt without ZooKeeper's metadata. Pure.
 *
 * Every insert gets a block number, which all replicas share, and a part holds a range of those numbers within a partition.
 * Replicas may have fetched different inserts, and may have merged them into different parts.
 *
 * One replica is restored *first*, and necessarily keeps all its parts. The others can only add parts that overlap nothing.
 *
 * - A has the part 0-2, and B has the parts 0, 1 and 3. With A first, B adds 3, and its parts 0 and 1 are redundant.
 * - A has the part 0-1, and B has the part 1-2. Taking both would duplicate block 1, and taking one would lose a block. So there is
 *   no solution, whichever is first.
 */
import { groupBy } from "../../../engine/group-by";

export interface Part {
  readonly name: string;
  readonly partition: string;
  readonly minBlock: number;
  readonly maxBlock: number;
  readonly rows: number;
}

/** A part, with the position of its replica in the list of replicas. */
type Located<SomePart> = SomePart & { readonly replicaIndex: number };

interface Choice<SomePart> {
  readonly firstReplicaIndex: number;
  /** The parts that each replica contributes. */
  readonly partsByReplica: readonly (readonly SomePart[])[];
}

/**
 * Tries each replica as the first, beginning with the replica that has the most rows.
 * @param activePartsByReplica the parts that each replica has
 * @param keepsRows whether the table's merges keep the number of rows, so that row counts can be compared
 * @returns undefined if there is no solution
 */
export function chooseParts<SomePart extends Part>(
  activePartsByReplica: readonly (readonly SomePart[])[],
  keepsRows: boolean,
): Choice<SomePart> | undefined {
  const partitions = groupByPartition(activePartsByReplica);
  for (const firstReplicaIndex of rankReplicasByRows(activePartsByReplica)) {
    const chosen = coverAllPartitions(partitions, firstReplicaIndex, keepsRows);
    if (!chosen) continue;
    const partsByReplica = activePartsByReplica.map((_, index) => selectReplicaParts(chosen, index));
    return { firstReplicaIndex, partsByReplica };
  }
  return undefined;
}

/**
 * Returns the parts of all replicas for each partition, the widest first. A wide part makes the narrow parts inside it redundant,
 * whereas a narrow part that was taken earlier would rule out the wide part.
 */
function groupByPartition<SomePart extends Part>(
  partsByReplica: readonly (readonly SomePart[])[],
): Located<SomePart>[][] {
  const allParts = partsByReplica.flatMap((parts, replicaIndex) =>
    parts.map((part) => ({ ...part, replicaIndex })),
  );
  const widestFirst = allParts.sort((a, b) => countBlocks(b) - countBlocks(a));
  return groupBy(widestFirst, ({ partition }) => partition);
}

/** Returns the replicas' indexes, beginning with the replica that has the most rows. */
function rankReplicasByRows(partsByReplica: readonly (readonly Part[])[]): number[] {
  const replicas = partsByReplica.map((parts, index) => ({ index, rows: countRows(parts) }));
  return replicas.sort((a, b) => b.rows - a.rows).map(({ index }) => index);
}

/** @returns the chosen parts, or undefined if some partition has no solution with this first replica */
function coverAllPartitions<SomePart extends Part>(
  partitions: readonly (readonly Located<SomePart>[])[],
  firstReplicaIndex: number,
  keepsRows: boolean,
): Located<SomePart>[] | undefined {
  const covers = partitions.map((parts) => coverPartition(parts, firstReplicaIndex, keepsRows));
  return covers.every((cover) => cover !== undefined) ? covers.flat() : undefined;
}

/** Takes the first replica's parts. Every other part must either overlap nothing, and is then taken too, or be redundant. */
function coverPartition<SomePart extends Part>(
  parts: readonly Located<SomePart>[],
  firstReplicaIndex: number,
  keepsRows: boolean,
): Located<SomePart>[] | undefined {
  const taken = selectReplicaParts(parts, firstReplicaIndex);
  const candidates = parts.filter(({ replicaIndex }) => replicaIndex !== firstReplicaIndex);
  for (const candidate of candidates) {
    const overlapping = taken.filter((part) => overlaps(part, candidate));
    if (overlapping.length === 0) taken.push(candidate);
    else if (!isRedundant(candidate, overlapping, keepsRows)) return undefined;
  }
  return taken;
}

/** Whether the taken parts that overlap the candidate are known to have all its rows. */
function isRedundant(candidate: Part, overlapping: readonly Part[], keepsRows: boolean): boolean {
  // For example, the candidate is 1, and 0-2 is taken.
  const isInsideOnePart = overlapping.some((part) => contains(part, candidate));
  if (isInsideOnePart) return true;

  // For example, the candidate is 1-2, and 0-1 is taken.
  const overlapsPartly = overlapping.some((part) => !contains(candidate, part));
  if (overlapsPartly) return false;

  // All overlapping parts lie inside the candidate. For example, the candidate is 0-2, and 0, 1 and 2 are taken.
  const takenBlockCount = overlapping.reduce((sum, part) => sum + countBlocks(part), 0);
  if (takenBlockCount === countBlocks(candidate)) return true;

  // There is a gap, as with only 0 and 2 taken. A part may be missing, but failed inserts and mutations leave harmless gaps too.
  return keepsRows && countRows(overlapping) === candidate.rows;
}

function selectReplicaParts<SomePart>(
  parts: readonly Located<SomePart>[],
  index: number,
): Located<SomePart>[] {
  return parts.filter(({ replicaIndex }) => replicaIndex === index);
}

export function countRows(parts: readonly Part[]): number {
  return parts.reduce((sum, { rows }) => sum + rows, 0);
}

function countBlocks({ minBlock, maxBlock }: Part): number {
  return maxBlock - minBlock + 1;
}

function overlaps(a: Part, b: Part): boolean {
  return a.minBlock <= b.maxBlock && b.minBlock <= a.maxBlock;
}

function contains(outer: Part, inner: Part): boolean {
  return outer.minBlock <= inner.minBlock && inner.maxBlock <= outer.maxBlock;
}
