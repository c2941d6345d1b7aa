/**
 * Gives the strategy `tree` its access to both ensembles. That strategy copies some subtrees (the _roots_) as an
 * ordinary client, while both ensembles serve. A `Namespace` is one ensemble's tree as such a client sees it: it opens
 * sessions with the right credentials.
 */
import { listServerNames, type Ensemble, type EnsemblePair } from "../../server/ensemble";
import { createNamespace, type Namespace } from "../../tree/namespace";
import type { RuntimeContext } from "../definition/runtime";

/** The subtrees that a plan copies. `from` and `to` are views with only the servers that the copy uses. */
export interface TreePart extends EnsemblePair {
  /** Paths on the servers, without any chroot. */
  readonly roots: readonly string[];
  /** Subtrees that are ignored on both sides, such as a znode under which clients queue for a lock. */
  readonly excluded: readonly string[];
}

/** A {@link TreePart} that is ready to be copied: each side can open client sessions. */
export interface TreeCopySpec {
  readonly from: Namespace;
  readonly to: Namespace;
  readonly roots: readonly string[];
  readonly isExcluded: (path: string) => boolean;
}

/** Opens no session yet. A step of the strategy uses `resolveStepTreeCopySpec` (`define-tree-step.ts`), which calls this. */
export function buildTreeCopySpec(
  runtime: Pick<RuntimeContext, "secret">,
  { from, to, roots, excluded }: TreePart,
): TreeCopySpec {
  const toNamespace = (ensemble: Ensemble) =>
    createNamespace({
      name: listServerNames(ensemble).join(","),
      servers: ensemble.servers,
      digest: createDigestCredentialsReader(runtime),
    });
  const excludedPaths = new Set(excluded);
  return {
    from: toNamespace(from),
    to: toNamespace(to),
    roots,
    isExcluded: (path) => excludedPaths.has(path),
  };
}

/** The name of the secret that holds one `user:password` per line. */
export const DIGESTS_SECRET = "strategy.digests";

/** Returns a reader of the digest credentials that every session of a copy authenticates with, on both sides. */
export function createDigestCredentialsReader(runtime: Pick<RuntimeContext, "secret">): () => string[] {
  return () => runtime.secret(DIGESTS_SECRET)?.split("\n") ?? [];
}
