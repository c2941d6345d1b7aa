/** A `tree` move: the bulk copy under the workload, and the final copy once the tree has settled. */
import { copyTree, createNamespace } from "../../core/zookeeper/tree";
import { TreeAclError, TreeStoppedError } from "../../core/zookeeper/tree/errors";
import { copyAndVerify } from "../../core/zookeeper/steps/tree/verify-copy";
import type { Ensemble } from "../contract/zookeeper-ensemble";
import { ROOT, SUPERUSER } from "./generator";
import { filterZnodes, type Tree } from "./judge";
import { convertKinds, requireEqual, type Move } from "./scene";

/** @returns a function that makes the final copy, and judges the destination */
export async function startTreeMove(move: Move): Promise<(expected: Tree) => Promise<void>> {
  const { scene, from, to } = move;
  const destination = await (await scene.createEnsemble(to, { expires: true, voters: 1 })).start();
  const [source, target] = [toNamespace("origin", from), toNamespace("destination", destination)];
  await move.workload.runDuring(() =>
    copyTree({ source, target, roots: [ROOT] }).catch((error: unknown) => {
      // The bulk copy may stop at a concurrent write.
      if (!(error instanceof TreeStoppedError) || error instanceof TreeAclError) throw error;
    }),
  );
  return async (tree) => {
    await copyAndVerify({ from: source, to: target, roots: [ROOT], excluded: () => false }, () => undefined);
    const expected = convertKinds(selectCopied(tree), { containers: false, ttls: false });
    const found = selectCopied(await scene.readTree(destination));
    requireEqual(expected, found, ["data", "acl", "kind"]);
    for (const [path, { nextSequence }] of expected)
      if (Number(found.get(path)?.nextSequence) < Number(nextSequence))
        throw new Error(`${path}: the destination would repeat sequence numbers below ${nextSequence}`);
    await scene.removeEnsemble(destination);
  };
}

function toNamespace(name: string, { servers }: Ensemble) {
  return createNamespace({ name, servers: servers.map(({ server }) => server), digest: () => [SUPERUSER] });
}

function selectCopied(tree: Tree): Tree {
  return filterZnodes(tree, ({ kind }, path) => kind !== "ephemeral" && `${path}/`.startsWith(`${ROOT}/`));
}
