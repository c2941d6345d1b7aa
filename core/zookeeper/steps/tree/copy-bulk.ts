/**
 * The _bulk copy_ of the strategy `tree`: copies some subtrees (the roots) as an ordinary client, while their clients
 * are still running. Little is then left for the _final copy_ (`verify-copy.ts`), which runs once those clients are
 * stopped.
 *
 * The clients' writes may disturb the bulk copy. It then stops early without failing, because the final copy does the
 * rest. Whatever would stop the final copy too must fail now, while no client has been stopped.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { copyTree } from "../../tree/copy";
import { TreeAclError, TreeStoppedError } from "../../tree/errors";
import { readLastZxid, type Namespace } from "../../tree/namespace";
import { listLaterZnodes, selectUnique } from "../../tree/own-writes";
import { formatTreeProgress } from "../../tree/progress";
import { listAclObstacles, toAclSubject } from "../../tree/rights";
import { surveyTree } from "../../tree/survey";
import { znodeWrittenError } from "../../tree/znode-errors";
import { createAlwaysApplyObserver, zxidParam, type StepContextFor } from "../definition/define-step";
import {
  defineTreeStep,
  resolveStepTreeCopySpec,
  treeParams,
  type TreeStepContext,
  type TreeStepSubject,
} from "./define-tree-step";
import { requireNoExpiringZnodes } from "./expiring-znodes";
import type { TreeCopySpec, TreePart } from "./tree-clients";

/**
 * The journal stores the result as an open record, with these fields:
 *
 * | field                      | present              | read by                                                          |
 * | -------------------------- | -------------------- | ---------------------------------------------------------------- |
 * | `seconds` and `CopyCounts` | if the copy finished | the report                                                       |
 * | `stopped`, the reason      | if it stopped early  | the report                                                       |
 * | `checkedZxid`              | if a check was made  | the final copy, which then checks only the later transactions    |
 * | `replaceableUpToZxid`      | with `keepsReceipts` | the final copy, which replaces no later write of another client  |
 */
const resultSchema = z.record(z.string(), z.union([z.number(), z.string(), z.array(z.string())]).optional());

const paramsSchema = treeParams.extend({
  /** Whether both copies record their writes (`own-writes.ts`), and spare those of other clients. */
  keepsReceipts: z.boolean().optional(),
  /** The destination's last write that the checks have seen, and allowed to replace. @default its last one when this step begins */
  reviewedZxid: zxidParam.optional(),
});

type Context = StepContextFor<typeof paramsSchema, TreeStepSubject>;

export function copyBulkStep(
  { excluded, ...part }: TreePart,
  recording: Omit<z.output<typeof paramsSchema>, "excluded"> = {},
): Step {
  return copyBulk.step(part, { params: { excluded: [...excluded], ...recording } });
}

export const copyBulk = defineTreeStep({
  kind: "tree.copy",
  id: "copy bulk",
  role: "copy",
  params: paramsSchema,
  result: resultSchema,
  describe: ({ roots }) => ({
    action: `copy ${roots.join(", ")} while its clients work; ephemerals stay behind`,
  }),
  observe: createAlwaysApplyObserver("copied", "not copied by this process"),
  apply: copyWhileClientsWrite,
});

async function copyWhileClientsWrite(context: Context): Promise<z.output<typeof resultSchema>> {
  const spec = resolveStepTreeCopySpec(context);
  const replaceableUpToZxid = await findReplaceableZxid(context, spec.to);
  // The final copy will delete the znodes that only the destination has, so check now that their ACLs allow that.
  await requireAclsAllowCopy(spec.to, spec);
  const checkedZxid = await checkExpiringZnodes(context);
  const outcome = await copyUntilDisturbed(spec, replaceableUpToZxid, context.log);
  if (replaceableUpToZxid !== undefined) await requireNoOtherWriter(spec, replaceableUpToZxid);
  return { ...outcome, checkedZxid, replaceableUpToZxid: replaceableUpToZxid?.toString() };
}

async function findReplaceableZxid(
  { params, startedOver }: Context,
  to: Namespace,
): Promise<bigint | undefined> {
  if (!params.keepsReceipts) return undefined;
  // A run that starts over may have removed its receipts. The checks before its resumption have just seen all other writes.
  return params.reviewedZxid === undefined || startedOver ? readLastZxid(to) : BigInt(params.reviewedZxid);
}

async function copyUntilDisturbed(
  spec: TreeCopySpec,
  replaceableUpToZxid: bigint | undefined,
  log: (line: string) => void,
): Promise<z.output<typeof resultSchema>> {
  try {
    const copied = await copyTree({
      source: spec.from,
      target: spec.to,
      roots: spec.roots,
      options: {
        excluded: spec.isExcluded,
        replaceableUpToZxid,
        progress: (now) => log(formatTreeProgress(now)),
      },
    });
    return { ...copied };
  } catch (error) {
    if (!canFinalCopyContinue(error)) throw error;
    // The copy has not reached all znodes, so it has not met all their ACLs. Check those now.
    await requireAclsAllowCopy(spec.from, spec);
    log(`the bulk copy stopped early: ${error.message}`);
    return { stopped: error.message };
  }
}

/** The final copy would stop at a znode that another client has written on the destination meanwhile. */
async function requireNoOtherWriter(
  { from, to, roots }: TreeCopySpec,
  replaceableUpToZxid: bigint,
): Promise<void> {
  for (const root of roots) {
    const [foreign] = await selectUnique(to, from, await listLaterZnodes(to, root, replaceableUpToZxid));
    if (foreign) throw znodeWrittenError(to, foreign.path);
  }
}

/**
 * Checks the ACLs of the znodes on `side`: we must be able to read and change those znodes, and both ensembles must
 * accept the ACLs.
 */
async function requireAclsAllowCopy(
  side: Namespace,
  { from, to, roots, isExcluded }: TreeCopySpec,
): Promise<void> {
  const survey = await surveyTree(side, roots, { excluded: isExcluded });
  const [obstacle] = await listAclObstacles(side, survey, [from, to].map(toAclSubject));
  if (obstacle) throw obstacle;
}

/**
 * The copy makes container and TTL znodes persistent, so it refuses them unless the user has accepted that.
 * @returns the zxid up to which the roots had no such znodes, if that was checked
 */
async function checkExpiringZnodes({
  runtime,
  from,
  roots,
  params,
}: TreeStepContext): Promise<string | undefined> {
  if (runtime.options.makeZnodesPersistent) return undefined;
  const zxid = await requireNoExpiringZnodes(from, { roots, excluded: params.excluded });
  return zxid?.toString();
}

/**
 * A `TreeStoppedError` normally means that a client has created or deleted a znode during the copy. Its subclass
 * `TreeAclError` is the exception, because an ACL stops the final copy just the same.
 */
function canFinalCopyContinue(error: unknown): error is TreeStoppedError {
  return error instanceof TreeStoppedError && !(error instanceof TreeAclError);
}
