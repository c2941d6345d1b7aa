/**
 * Hands the roots back to the owner of an existing target. The _roots_ are the subtrees that a partial move has used
 * there, while other applications kept using the rest of the tree. Before the move wrote anything, it _claimed_ them
 * (`roots.ts`): it checked that they were empty or absent, and recorded their ACLs and which of the paths were absent.
 * This step restores that state:
 *
 * 1. A root with znodes that may be another application's is _foreign_. It is left as it is.
 * 2. The znodes below the other roots are dumped to a file, and deleted.
 * 3. A root that existed before the claim stays. Its data is cleared. If the copy has replaced its ACL, that is restored.
 * 4. A root that the migration has created is deleted, and so are the ancestors that were created for it.
 *
 * Steps 3 and 4 leave out a znode whose data another application has set.
 */
import { z } from "zod";
import { ask } from "../../../engine/ask";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { withClient, type Acl, type Stat } from "../../protocol/client";
import { isAtOrBelow } from "../../protocol/znode-path";
import { listServerNames, type Ensemble } from "../../server/ensemble";
import { hasMaskedDigest, isSameAcl } from "../../tree/acl";
import { dumpTree } from "../../tree/dump";
import { readLastZxid, type Namespace } from "../../tree/namespace";
import { getReceiptsPath } from "../../tree/own-writes";
import { isSameData } from "../../tree/read";
import { listChildPaths, removeTree } from "../../tree/remove";
import { surveyTree } from "../../tree/survey";
import {
  createAlwaysApplyObserver,
  defineEnsembleStep,
  nameParam,
  type StepContextFor,
} from "../definition/define-step";
import { namesParam } from "../definition/params";
import { saveDump } from "../tree/save-dump";
import { openNamespace } from "../tree/tree-clients";
import { listForeignRoots, writeBoundSchema } from "./own-znodes";
import {
  claimSchema,
  openStepNamespace,
  readClaimFile,
  type OriginalAcls,
  type RootClaim,
  type RootsContext,
} from "./roots";

const paramsSchema = claimSchema.extend({
  /** The names of the target's servers that serve. */
  servers: namesParam,
  /** The ids of the runs that have claimed the roots, oldest first. */
  claimRuns: z.array(nameParam).readonly(),
  /**
   * The point in the target's history at which the migration's writes ended. A znode from after that point is not the
   * migration's.
   */
  bound: writeBoundSchema.optional(),
});

type Context = StepContextFor<typeof paramsSchema, { readonly ensemble: Ensemble }>;

/**
 * Plan this step only in a maintenance run. It deletes whatever roots its params name, so they must never be read back
 * from the untrusted journal, and a maintenance run is never resumed.
 *
 * @param serving the servers of the target that serve
 */
export function returnRootsStep(
  serving: Ensemble,
  claim: Omit<z.output<typeof paramsSchema>, "servers">,
): Step {
  return returnRoots.step({ ensemble: serving }, { params: { ...claim, servers: listServerNames(serving) } });
}

export const returnRoots = defineEnsembleStep({
  kind: "tree.returnRoots",
  id: "return roots",
  role: "cleanup",
  params: paramsSchema,
  describe: ({ params: { roots } }) => ({
    action: `dump ${roots.join(", ")} of the target beside the journal, and delete it there`,
  }),
  observe: createAlwaysApplyObserver("deleted", "not deleted yet"),
  apply: handBackRoots,
});

async function handBackRoots(context: Context): Promise<void> {
  const { runtime, params, warn } = context;
  const target = openStepNamespace(context);

  // Another application may write below a root while the roots are being checked, or afterwards. The deletion therefore
  // refuses any znode that is newer than this zxid.
  const zxidBeforeCheck = await readLastZxid(target);
  const foreignRoots = await listForeignRoots(runtime, target, { roots: params.roots, bound: params.bound });
  for (const root of foreignRoots)
    warn(`${root} stays on the target, because it has znodes that may be another application's`);

  const { rootsToEmpty, rootsToReset, pathsToDelete } = planHandBack(params, foreignRoots);
  if (rootsToEmpty.length === 0) return;
  await dumpAndEmptyRoots(context, target, { roots: rootsToEmpty, zxidBeforeCheck });
  const mayClear = createClearingCheck(context, zxidBeforeCheck);
  await resetRoots(context, target, { roots: rootsToReset, claimRuns: params.claimRuns, mayClear });
  await deleteIfChildless(target, pathsToDelete, mayClear);
}

/** Whether a root or an ancestor may be emptied or deleted. Warns if not. */
type MayClear = (path: string, stat: Stat) => boolean;

function createClearingCheck({ params, warn }: Context, zxidBeforeCheck: bigint): MayClear {
  return (path, { mzxid, dataLength }) => {
    // The migration creates ancestors without data, and the check for foreign roots does not read them.
    const isForeign = params.roots.includes(path) ? mzxid > zxidBeforeCheck : dataLength > 0;
    if (isForeign) warn(`${path} stays on the target, because another application has set its data`);
    return !isForeign;
  };
}

interface HandBack {
  /** Step 2: all roots that are not foreign. */
  readonly rootsToEmpty: readonly string[];
  /** Step 3: the emptied roots that existed before the claim. */
  readonly rootsToReset: readonly string[];
  /** Step 4: the roots and ancestors that the migration has created, unless a foreign root is at or below them. */
  readonly pathsToDelete: readonly string[];
}

function planHandBack(claim: RootClaim, foreignRoots: readonly string[]): HandBack {
  // The migration has created those roots, and ancestors of roots, that were absent at the claim.
  const createdPaths = claim.absent;
  const holdsForeignRoot = (path: string) => foreignRoots.some((root) => isAtOrBelow(root, path));
  const rootsToEmpty = claim.roots.filter((root) => !foreignRoots.includes(root));
  return {
    rootsToEmpty,
    rootsToReset: rootsToEmpty.filter((root) => !createdPaths.includes(root)),
    pathsToDelete: createdPaths.filter((path) => !holdsForeignRoot(path)),
  };
}

/** @param options.zxidBeforeCheck the removal stops with an error at a znode that was written after this transaction */
async function dumpAndEmptyRoots(
  { runtime, host, run, log }: RootsContext,
  target: Namespace,
  { roots, zxidBeforeCheck }: { readonly roots: readonly string[]; readonly zxidBeforeCheck: bigint },
): Promise<void> {
  const { znodes } = await surveyOnceEphemeralsExpire(target, roots);
  if (znodes === 0) return;
  const { path } = await saveDump(runtime, { host, name: `target-roots-${run}` }, dumpTree(target, roots));
  const children = await listChildPaths(target, roots);
  // The receipts go last, because a hand-back that is killed halfway needs them again.
  const receipts = roots.map((root) => getReceiptsPath(target, root));
  const copied = children.filter((child) => !receipts.includes(child));
  if (copied.length > 0) await removeTree(target, copied, zxidBeforeCheck);
  await removeTree(target, receipts);
  log(`the znodes that the migration had on the target are in ${host.name}:${path}`);
}

const SESSION_EXPIRY_TIMEOUT_MS = 120_000;

/**
 * A consumer that has left without closing its session still has ephemerals, until that session expires. This waits for
 * them to go, and returns the last survey of the roots. A timeout is no error here, because `removeTree` refuses if any
 * remain.
 */
function surveyOnceEphemeralsExpire(target: Namespace, roots: readonly string[]) {
  const observeEphemeralsGone = async () => {
    const survey = await surveyTree(target, roots);
    return { ...survey, done: survey.ephemerals === 0, found: `${survey.ephemerals} ephemerals` };
  };
  return waitFor(observeEphemeralsGone, { timeoutMs: SESSION_EXPIRY_TIMEOUT_MS, everyMs: 500 });
}

/** Restores the roots that existed before the claim, with the ACLs that the claiming runs have recorded. */
async function resetRoots(
  context: RootsContext,
  target: Namespace,
  {
    roots,
    claimRuns,
    mayClear,
  }: {
    readonly roots: readonly string[];
    readonly claimRuns: readonly string[];
    readonly mayClear: MayClear;
  },
): Promise<void> {
  const originalAcls: OriginalAcls = {};
  for (const claimRun of claimRuns) Object.assign(originalAcls, await readClaimFile(context, claimRun));
  for (const root of roots) {
    const acl = originalAcls[root];
    if (!acl)
      context.warn(
        `${root} keeps its present ACL on the target, because no host has a record of its original one`,
      );
    const restoresAcl = acl !== undefined && (await mayHaveCopiedAcl(context, target, root));
    const data = context.params.withoutData?.includes(root) ? null : Buffer.alloc(0);
    await resetRoot(target, root, { data, acl: restoresAcl ? acl : undefined, mayClear });
  }
}

/** Whether the root may have the ACL of the source's root. Any other is one that its owner has set, perhaps since the claim. */
async function mayHaveCopiedAcl(
  { runtime }: RootsContext,
  target: Namespace,
  root: string,
): Promise<boolean> {
  const readAcl = (side: Namespace) =>
    withClient(side.open(), async (client) => (await client.getACL(root)).acl);
  const source = openNamespace(runtime, runtime.ensemble("source"));
  const [original, present] = await Promise.all([ask(readAcl(source)), ask(readAcl(target))]);
  return (
    original.state === "unknown" || present.state === "unknown" || isSameAcl(original.value, present.value)
  );
}

/**
 * Clears a root's data and restores its ACL. It was empty when it was claimed, and a later claim requires that again.
 */
function resetRoot(
  namespace: Namespace,
  root: string,
  {
    data,
    acl,
    mayClear,
  }: { readonly data: Buffer | null; readonly acl: readonly Acl[] | undefined; readonly mayClear: MayClear },
): Promise<void> {
  return withClient(namespace.open(), async (client) => {
    const stat = await client.exists(root);
    if (!stat || !mayClear(root, stat)) return;
    const { data: present } = await client.getData(root);
    if (!isSameData(present, data)) await client.setData(root, data, stat.version);
    // An ACL that was masked at the claim has denied us the right to replace it.
    if (!acl || hasMaskedDigest(acl)) return;
    if (!isSameAcl(acl, (await client.getACL(root)).acl)) await client.setACL(root, acl);
  });
}

/**
 * Deletes the paths without children. Another application may have put its own root below a parent that the copy
 * created.
 */
function deleteIfChildless(
  namespace: Namespace,
  paths: readonly string[],
  mayClear: MayClear,
): Promise<void> {
  const childrenFirst = paths.toSorted((a, b) => b.length - a.length);
  return withClient(namespace.open(), async (client) => {
    for (const path of childrenFirst) {
      const stat = await client.exists(path);
      if (stat?.numChildren === 0 && mayClear(path, stat)) await client.delete(path, stat.version);
    }
  });
}
