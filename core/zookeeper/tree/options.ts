/** What all walks over a tree (copy, compare, survey, dump) share: their options, and the handling of their roots. */
import { MigrationError } from "../../engine/errors";
import type { Directory, Frontier, WalkOptions } from "./frontier";
import { isReservedPath, isValidZnodePath, listAncestors, splitPath, type Namespace } from "./namespace";
import type { OnProgress } from "./progress";

export interface TreeOptions {
  /** Whether to leave out this znode and everything below it. Gets the path below the chroot. @default none */
  readonly excluded?: (path: string) => boolean;
  /** The number of reading sessions on each side, unless the server allows fewer. @default 40 */
  readonly readers?: number;
}

export interface CopyOptions extends TreeOptions {
  /** Delete what only the target has, except ephemerals and excluded znodes. @default false */
  readonly removeExtras?: boolean;
  /** Also copy znodes whose ACLs would lock a later copy out (`rights.ts`). @default false */
  readonly allowsRestricted?: boolean;
  /**
   * Makes the copy leave receipts (`own-writes.ts`), and stop at a znode of the target that another client has written
   * after this transaction. @default it leaves none, and replaces every znode
   */
  readonly replaceableUpToZxid?: bigint;
  /** Called about once a second, and at the end. */
  readonly progress?: OnProgress;
}

/** The two sides of a copy or a comparison. */
export interface TreePair<Options> {
  readonly source: Namespace;
  readonly target: Namespace;
  /** Paths below the chroots, the same on both sides. `/` leaves out the server's own `/zookeeper`. */
  readonly roots: readonly string[];
  readonly options?: Options;
}

export const READER_SESSIONS = 40;
export const WRITER_SESSIONS = 3;
export const WALK_OPTIONS: WalkOptions = { batch: 500, workers: 10 };

/** @throws MigrationError for a root that is not a path, or that lies within another */
export function validateRootPaths(namespace: Namespace, roots: readonly string[]): void {
  const invalidRootError = (root: string, reason: string) =>
    new MigrationError("tree-root-invalid", `${namespace.name}: root ${root}: ${reason}`);
  if (roots.length === 0)
    throw invalidRootError("(none)", "there is no root. Name at least one, such as /pegasus/onebox.");
  // A removal passes every child of a znode as a root, so this must not compare each with all others.
  const occurrences = Map.groupBy(roots, (root) => root);
  for (const root of roots) {
    if (!isValidZnodePath(root))
      throw invalidRootError(
        root,
        "this is no path. Write it like /pegasus/onebox, without a slash at its end.",
      );
    if (isReservedPath(namespace, root))
      throw invalidRootError(root, "this is the server's own part of the tree. Name a path outside it.");
    const outer = listAncestors(root).find((ancestor) => occurrences.has(ancestor));
    const isListedTwice = occurrences.get(root)?.length !== 1;
    if (outer || isListedTwice)
      throw invalidRootError(root, `it lies within ${outer ?? root}, another root. Leave one of them out.`);
  }
}

/**
 * Starts a walk at the roots. The frontier, which is the walk's list of pending work, holds each znode as the child of
 * a directory. So each root is added under a stand-in for its parent, which is itself neither listed nor visited.
 */
export function addRootsToFrontier<D extends Directory>(
  frontier: Frontier<D>,
  roots: readonly string[],
  createParent: (path: string) => D,
): void {
  for (const root of roots) {
    const { parent, name } = splitPath(root);
    frontier.addChildren(createParent(parent), [name]);
  }
}
