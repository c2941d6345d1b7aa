/**
 * Reads both sides of a copy again and reports their differences.
 *
 * The comparison shares no state with the copy that it checks, and opens its own sessions. A znode that only one side
 * has is one difference, and its descendants are not visited. Ephemerals are ignored on both sides. A sequence counter
 * that is ahead on the target does not count as a difference: it cannot be set back, and never gives a number twice.
 */
import { formatAcl, hasMaskedDigest, isSameAcl } from "./acl";
import { Frontier, type Child, type Directory, type TreeVisitor } from "./frontier";
import {
  addRootsToFrontier,
  READER_SESSIONS,
  validateRootPaths,
  WALK_OPTIONS,
  type TreeOptions,
  type TreePair,
} from "./options";
import {
  countChildrenEverCreated,
  isSameData,
  withTreeReader,
  type TreeReader,
  type ZnodeMetadata,
} from "./read";
import { BATCH_LIMITS, splitIntoBatches } from "./write";
import { maskedAclError } from "./znode-errors";

/** `sequence`: the target would give out numbers that the source has already given out. */
export type DifferenceKind = "missing" | "extra" | "data" | "acl" | "sequence";

export interface TreeDifference {
  /** `missing`: only on the source; `extra`: only on the target. */
  readonly kind: DifferenceKind;
  readonly path: string;
  /** Describes the value on the source. Password digests are omitted. */
  readonly expected: string;
  /** Describes the value on the target. */
  readonly found: string;
}

export interface TreeComparison {
  /** Znodes that are on both sides and were compared. */
  readonly znodes: number;
  /** Bytes of data that were compared. */
  readonly bytes: number;
  readonly counts: Readonly<Record<DifferenceKind, number>>;
  /** The first 1000 differences. */
  readonly differences: readonly TreeDifference[];
  readonly equal: boolean;
}

/** @throws TreeStoppedError if a digest is masked, because masked ACLs look equal even when they differ */
export async function compareTrees({
  source,
  target,
  roots,
  options = {},
}: TreePair<TreeOptions>): Promise<TreeComparison> {
  validateRootPaths(source, roots);
  validateRootPaths(target, roots);
  const { readers = READER_SESSIONS } = options;
  return withTreeReader(source, readers, (from) =>
    withTreeReader(target, readers, async (to) => {
      const comparison = new Comparison(from, to, options);
      addRootsToFrontier(comparison.frontier, roots, (path) => ({ path, size: 1 }));
      await comparison.frontier.walk(comparison);
      return comparison.result();
    }),
  );
}

interface ZnodePair {
  readonly path: string;
  readonly here: ZnodeMetadata;
  readonly there: ZnodeMetadata;
}

const MAX_DIFFERENCES = 1_000;

class Comparison implements TreeVisitor<Directory> {
  readonly frontier = new Frontier<Directory>(WALK_OPTIONS);
  private readonly compared = { znodes: 0, bytes: 0 };
  private readonly differences: TreeDifference[] = [];
  private readonly counts = { missing: 0, extra: 0, data: 0, acl: 0, sequence: 0 };

  constructor(
    private readonly from: TreeReader,
    private readonly to: TreeReader,
    private readonly options: TreeOptions,
  ) {}

  async visit(children: readonly Child<Directory>[]): Promise<void> {
    const paths = children.map(({ path }) => path);
    const [source, target] = await Promise.all([this.from.readMetadata(paths), this.to.readMetadata(paths)]);
    const pairs = paths.flatMap((path, index) => {
      const here = dropIfEphemeral(source[index]);
      const there = dropIfEphemeral(target[index]);
      if (here && there) return { path, here, there };
      if (here) this.recordDifference({ kind: "missing", path, expected: "a znode", found: "none" });
      if (there) this.recordDifference({ kind: "extra", path, expected: "none", found: "a znode" });
      return [];
    });
    for (const batch of splitIntoBatches(pairs, BATCH_LIMITS, ({ here }) => 128 + here.stat.dataLength))
      await this.compareZnodes(batch);
  }

  async list(directories: readonly Directory[]): Promise<void> {
    const paths = directories.map(({ path }) => path);
    const [source, target] = await Promise.all([this.from.listChildren(paths), this.to.listChildren(paths)]);
    for (const [index, directory] of directories.entries()) {
      const here = this.from.selectVisited(directory.path, source[index]?.children ?? [], this.options);
      const there = this.to.selectVisited(directory.path, target[index]?.children ?? [], this.options);
      this.frontier.addChildren(directory, [...new Set([...here, ...there])]);
    }
  }

  result(): TreeComparison {
    const { compared, counts, differences } = this;
    return { ...compared, counts, differences, equal: differences.length === 0 };
  }

  private async compareZnodes(pairs: readonly ZnodePair[]): Promise<void> {
    const sameSize = pairs.filter(({ here, there }) => here.stat.dataLength === there.stat.dataLength);
    const paths = sameSize.map(({ path }) => path);
    const [source, target] = await Promise.all([this.from.readData(paths), this.to.readData(paths)]);
    const equal = new Set(paths.filter((_, index) => isSameData(source[index], target[index])));
    for (const { path, here, there } of pairs) {
      const [expected, found] = [formatLength(here), formatLength(there)];
      if (!equal.has(path))
        this.recordDifference({ kind: "data", path, expected, found: found === expected ? "others" : found });
      this.compareAcl(path, here, there);
      const [wanted, given] = [countChildrenEverCreated(here.stat), countChildrenEverCreated(there.stat)];
      if (given < wanted)
        this.recordDifference({
          kind: "sequence",
          path,
          expected: `next number ${wanted} or above`,
          found: `next number ${given}`,
        });
      this.compared.znodes++;
      this.compared.bytes += here.stat.dataLength;
      const size = Math.max(here.stat.numChildren, there.stat.numChildren);
      if (size > 0) this.frontier.addDirectory({ path, size });
    }
  }

  private compareAcl(path: string, here: ZnodeMetadata, there: ZnodeMetadata): void {
    if (hasMaskedDigest(here.acl)) throw maskedAclError(this.from.namespace, path);
    if (hasMaskedDigest(there.acl)) throw maskedAclError(this.to.namespace, path);
    if (!isSameAcl(here.acl, there.acl))
      this.recordDifference({
        kind: "acl",
        path,
        expected: formatAcl(here.acl),
        found: formatAcl(there.acl),
      });
  }

  private recordDifference(difference: TreeDifference): void {
    this.counts[difference.kind]++;
    if (this.differences.length < MAX_DIFFERENCES) this.differences.push(difference);
  }
}

function dropIfEphemeral(described: ZnodeMetadata | undefined): ZnodeMetadata | undefined {
  return described?.stat.ephemeralOwner === 0n ? described : undefined;
}

function formatLength({ stat }: ZnodeMetadata): string {
  return `${stat.dataLength} bytes`;
}
