/**
 * Copies the changes since the bulk copy once writes have stopped, and verifies that both sides are equal. Both happen
 * in one step, because if a late write makes the sides differ, the next run must copy that write before comparing.
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { compareTrees, type TreeComparison } from "../../tree/compare";
import { copyTree } from "../../tree/copy";
import { readLastZxid } from "../../tree/namespace";
import { formatTreeProgress } from "../../tree/progress";
import { readRootStamps, rootStampSchema } from "../../tree/root-stamps";
import { createAlwaysApplyObserver, zxidParam } from "../definition/define-step";
import { copyBulk } from "./copy-bulk";
import { defineTreeStep, resolveStepTreeCopySpec, treeParams } from "./define-tree-step";
import { requireNoExpiringZnodes } from "./expiring-znodes";
import type { TreeCopySpec, TreePart } from "./tree-clients";

const MAX_NAMED_DIFFERENCES = 5;

export const verifiedCopySchema = z.object({
  znodes: z.number(),
  bytes: z.number(),
  /** The roots on the destination. */
  stamps: z.array(rootStampSchema).optional(),
  /** The copy has every write of `from` up to this transaction. */
  copiedZxid: zxidParam,
  /** Up to this transaction, the destination has only what `from` had too. Absent in runs of 0.9.0 and earlier. */
  writtenZxid: zxidParam.optional(),
});

export type VerifiedCopy = z.output<typeof verifiedCopySchema>;

export function copyRestAndVerifyStep({ excluded, ...part }: TreePart): Step {
  return verifyCopy.step(part, { params: { excluded: [...excluded] } });
}

export const verifyCopy = defineTreeStep({
  kind: "tree.verifyCopy",
  id: "verify copy",
  preview: { name: "verifying the copied data", runs: "never" },
  role: "verify",
  params: treeParams,
  result: verifiedCopySchema,
  describe: () => ({
    action:
      "copy what has changed since, remove what is gone; read both sides again: same paths, data and ACLs, no sequence counter " +
      "behind",
    verifies: "the copy is the same",
  }),
  observe: createAlwaysApplyObserver("equal", "not compared by this process"),
  async apply(context) {
    const spec = resolveStepTreeCopySpec(context);
    const readBulkZxid = (field: string) => {
      const zxid = zxidParam.safeParse(context.result(copyBulk)[field]).data;
      return zxid === undefined ? undefined : BigInt(zxid);
    };
    if (!context.runtime.options.makeZnodesPersistent) {
      // The bulk copy has ruled out containers and TTL znodes up to this zxid.
      const checked = readBulkZxid("checkedZxid");
      const paths = { ...context.params, roots: spec.roots };
      await requireNoExpiringZnodes(context.from, paths, checked);
    }
    return copyAndVerify(spec, context.log, readBulkZxid("replaceableUpToZxid"));
  },
});

/**
 * Copies changed znodes, removes deleted znodes, and compares both sides.
 * @throws MigrationError if they still differ
 */
export async function copyAndVerify(
  { from, to, roots, isExcluded: excluded }: TreeCopySpec,
  log: (line: string) => void,
  replaceableUpToZxid?: bigint,
): Promise<VerifiedCopy> {
  const copiedZxid = String(await readLastZxid(from));
  const copied = { source: from, target: to, roots };
  const reportProgress = (now: Parameters<typeof formatTreeProgress>[0]) => log(formatTreeProgress(now));
  await copyTree({
    ...copied,
    options: {
      excluded,
      removeExtras: true,
      allowsRestricted: true,
      replaceableUpToZxid,
      progress: reportProgress,
    },
  });
  // Read before the comparison, which then vouches for every write up to it.
  const writtenZxid = String(await readLastZxid(to));
  const compared = await compareTrees({ ...copied, options: { excluded } });
  if (!compared.equal) throw new MigrationError("tree-differs", formatDifferences(compared));
  return {
    znodes: compared.znodes,
    bytes: compared.bytes,
    copiedZxid,
    writtenZxid,
    stamps: await readRootStamps(to, roots),
  };
}

function formatDifferences({ counts, differences }: TreeComparison): string {
  const kinds = Object.entries(counts).filter(([, count]) => count > 0);
  const first = differences
    .slice(0, MAX_NAMED_DIFFERENCES)
    .map(({ kind, path, expected, found }) => `${path}: ${kind}, expected ${expected}, found ${found}`);
  return (
    `the two sides differ after the copy (${kinds.map(([kind, count]) => `${count} ${kind}`).join(", ")}): ` +
    `${first.join("; ")}. Somebody still writes: find it with \`cons\`, stop it, and run the same command again.`
  );
}
