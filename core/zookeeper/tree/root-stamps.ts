/**
 * Recognizes a subtree that has begun again since a copy, as it does when its ensemble loses its data and a client
 * recreates the root. The ensemble's zxid cannot show that, because every election raises it.
 */
import { z } from "zod";
import type { Namespace } from "./namespace";
import { withTreeReader } from "./read";

/** `ctime` never changes, and `cversion` never decreases. The latter also identifies `/`, which has no creation time. */
export const rootStampSchema = z.object({ path: z.string(), ctime: z.number(), cversion: z.number() });

export type RootStamp = z.output<typeof rootStampSchema>;

/** Leaves out the roots that do not exist. */
export async function readRootStamps(namespace: Namespace, roots: readonly string[]): Promise<RootStamp[]> {
  const listings = await withTreeReader(namespace, 1, (reader) => reader.listChildren(roots));
  return roots.flatMap((path, index) => {
    const stat = listings[index]?.stat;
    return stat ? { path, ctime: stat.ctime, cversion: stat.cversion } : [];
  });
}

/** Lists the paths that are missing, or are no longer the znodes that had these stamps. */
export async function listReplacedRoots(
  namespace: Namespace,
  earlier: readonly RootStamp[],
): Promise<string[]> {
  const current = await readRootStamps(
    namespace,
    earlier.map(({ path }) => path),
  );
  const isKept = (old: RootStamp) =>
    current.some(
      ({ path, ctime, cversion }) => path === old.path && ctime === old.ctime && cversion >= old.cversion,
    );
  return earlier.filter((stamp) => !isKept(stamp)).map(({ path }) => path);
}
