/**
 * Refuses to copy a subtree to an existing target if the consumers use only a part of it.
 *
 * Suppose that the user lists the root `/pegasus`, and the only consumer is the cluster at `/pegasus/a`. The target's
 * owner may later place another cluster at `/pegasus/b`. A rollback would take that cluster's znodes for the
 * migration's, and `pulumi destroy` would delete them. Pure.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { isAtOrBelow } from "../../../zookeeper/protocol/znode-path";

/**
 * @param roots the subtrees that the move copies
 * @param consumerRoots the subtrees in which the consumers keep their znodes
 */
export function checkRootsNotWider(roots: readonly string[], consumerRoots: readonly string[]): Problem[] {
  return roots.flatMap((root) => checkRootNotWider(root, consumerRoots));
}

function checkRootNotWider(root: string, consumerRoots: readonly string[]): Problem[] {
  // If one consumer owns the whole subtree, no other application has a place there.
  const isWithinConsumerRoot = consumerRoots.some((consumerRoot) => isAtOrBelow(root, consumerRoot));
  if (isWithinConsumerRoot) return [];
  const consumerRootsBelow = consumerRoots.filter((consumerRoot) => isAtOrBelow(consumerRoot, root));
  return consumerRootsBelow.length > 0 ? [rootTooWideProblem(root, consumerRootsBelow)] : [];
}

const rootTooWideProblem = defineProblem(
  "target-root-too-wide",
  (root: string, narrower: readonly string[]) => ({
    where: "strategy.roots",
    message: `the consumers use only a part of ${root}. If another application of the target wrote to the rest, a rollback and pulumi destroy would remove its znodes.`,
    fix: `Replace ${root} with ${narrower.join(", ")}. List any other subtree that must move as a root of its own.`,
  }),
);
