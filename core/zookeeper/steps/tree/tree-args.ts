/**
 * What the steps of the strategy `tree` share. That strategy copies some subtrees (the roots) as an ordinary client, while
 * both ensembles serve. This file defines such steps, and gives them clients for both sides.
 */
import { z } from "zod";
import type { MoveOptions } from "../../../arguments/move-options";
import { MigrationError } from "../../../engine/errors";
import { listServerNames, type Ensemble, type EnsemblePair } from "../../server/ensemble";
import { createNamespace, type Namespace } from "../../tree/namespace";
import { createStepDefiner, nameParam, sideParam, type StepContextFor } from "../definition/define-step";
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
  readonly excluded: (path: string) => boolean;
}

type Subject = Omit<TreePart, "excluded">;

/**
 * Defines a step of the tree strategy. The roots come from the arguments rather than the journal, because a copy
 * deletes the destination's extra znodes below them.
 */
export const defineTreeStep = createStepDefiner({
  keySchema: z.object({ to: sideParam, fromServers: z.array(nameParam), toServers: z.array(nameParam) }),
  toKeys: ({ from, to }: Subject) => ({
    to: to.side,
    fromServers: listServerNames(from),
    toServers: listServerNames(to),
  }),
  defaultHost: ({ to }) => to.servers[0]?.name,
  fromKeys: ({ to, fromServers, toServers }, args) => ({
    from: args.ensemble(to === "target" ? "source" : "target").selectServers(fromServers),
    to: args.ensemble(to).selectServers(toServers),
    roots: requireTreeRoots(args.options),
  }),
});

function requireTreeRoots({ strategy }: MoveOptions): readonly string[] {
  if (typeof strategy !== "string" && strategy.kind === "tree") return strategy.roots;
  throw new MigrationError(
    "strategy-not-tree",
    "strategy: the unfinished run copies a part of the tree, but this argument no longer names any roots. Restore the strategy with which the run began, and run the same command again.",
  );
}

/**
 * The paths that the copy skips, taken from the consumers' files. They are safe to read back from the journal, because
 * a forged path can only narrow the copy.
 */
export const treeParams = z.object({ excluded: z.array(z.string()) });

export function resolveStepTreeCopySpec({
  runtime,
  from,
  to,
  roots,
  params,
}: StepContextFor<typeof treeParams, Subject>): TreeCopySpec {
  return buildTreeCopySpec(runtime, { from, to, roots, excluded: params.excluded });
}

/** The name of the secret that holds one `user:password` per line. */
export const DIGESTS_SECRET = "strategy.digests";

/** Returns a reader of the digest credentials that every session of a copy authenticates with, on both sides. */
export function createDigestCredentialsReader(runtime: Pick<RuntimeContext, "secret">): () => string[] {
  return () => runtime.secret(DIGESTS_SECRET)?.split("\n") ?? [];
}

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
  return { from: toNamespace(from), to: toNamespace(to), roots, excluded: (path) => excludedPaths.has(path) };
}
