/**
 * A migration to an existing target claims some subtrees there, its roots (`roots.ts`). This file tells the migration's own
 * znodes below them from those that another application has written since, which a rollback must not delete.
 *
 * Whenever the migration or its consumers stop writing there, the target's zxid is recorded as the write bound. A znode is
 * provably the migration's if it was last written up to that zxid, or has a receipt of an unfinished copy (`own-writes.ts`).
 * A znode that the source has with the same data counts too, because replacing it loses nothing.
 */
import { z } from "zod";
import { ask, assumeIfUnknown, isConfirmed } from "../../../engine/ask";
import type { Step } from "../../../engine/step";
import { listServerNames, type Ensemble } from "../../server/ensemble";
import { readLastZxid, type Namespace } from "../../tree/namespace";
import { listLaterZnodes, selectUnique } from "../../tree/own-writes";
import { listReplacedRoots, readRootStamps, rootStampSchema } from "../../tree/root-stamps";
import { createAlwaysApplyObserver, defineEnsembleStep, zxidParam } from "../definition/define-step";
import { namesParam } from "../definition/params";
import type { RuntimeContext } from "../definition/runtime";
import { openNamespace } from "../tree/tree-clients";

export const writeBoundSchema = z.object({
  /** The target's last transaction when the migration stopped writing. */
  zxid: zxidParam,
  /** The roots at that time. The zxid says nothing about a root that was recreated, perhaps after a reset of the target. */
  stamps: z.array(
    rootStampSchema.extend({
      /** Replaces the common zxid, for a root that only an earlier bound covers. */
      zxid: zxidParam.optional(),
    }),
  ),
});

export type WriteBound = z.output<typeof writeBoundSchema>;

/**
 * Plan this step right after the migration's last write, because whatever anybody writes before it counts as the
 * migration's.
 * @param serving the servers of the target that serve
 */
export function recordWriteBoundStep(serving: Ensemble, roots: readonly string[]): Step {
  const params = { roots, servers: listServerNames(serving) };
  return recordWriteBound.step({ ensemble: serving }, { id: "record zxid", params });
}

export const recordWriteBound = defineEnsembleStep({
  kind: "tree.recordWriteBound",
  role: "prepare",
  params: z.object({ roots: z.array(z.string().startsWith("/")).readonly(), servers: namesParam }),
  result: z.object({ bound: writeBoundSchema.optional() }),
  describe: () => ({ action: "record the target's zxid, to recognize what others write there later" }),
  observe: createAlwaysApplyObserver("recorded", "not recorded yet"),
  async apply({ runtime, ensemble, params: { roots, servers } }) {
    const target = openNamespace(runtime, ensemble.selectServers(servers));
    // A rollback must succeed even if the target is down, so a failed read is no error. Without a bound, the worst
    // outcome is that the migration's znodes stay on the target.
    return { bound: assumeIfUnknown(await ask(readWriteBound(target, roots)), undefined) };
  },
});

async function readWriteBound(target: Namespace, roots: readonly string[]): Promise<WriteBound> {
  const [zxid, stamps] = await Promise.all([readLastZxid(target), readRootStamps(target, roots)]);
  return { zxid: String(zxid), stamps };
}

/**
 * Lists the roots with a persistent znode that is not provably the migration's.
 * @param bound undefined if none was recorded
 */
export async function listForeignRoots(
  runtime: RuntimeContext,
  target: Namespace,
  { roots, bound }: { readonly roots: readonly string[]; readonly bound?: WriteBound },
): Promise<string[]> {
  const source = openNamespace(runtime, runtime.ensemble("source"));
  const foreignRoots: string[] = [];
  for (const root of roots) {
    const unproven = await listLaterZnodes(target, root, await findOwnZxid(target, root, bound));
    const isOwn = isConfirmed(
      await ask(selectUnique(target, source, unproven)),
      (unique) => unique.length === 0,
    );
    if (!isOwn) foreignRoots.push(root);
  }
  return foreignRoots;
}

/** Returns the zxid up to which the writes below the root are the migration's, or 0 if the bound does not cover that root. */
async function findOwnZxid(target: Namespace, root: string, bound?: WriteBound): Promise<bigint> {
  const stamp = bound?.stamps.find(({ path }) => path === root);
  if (!bound || !stamp) return 0n;
  const isRecreated = (await listReplacedRoots(target, [stamp])).length > 0;
  return isRecreated ? 0n : BigInt(stamp.zxid ?? bound.zxid);
}
