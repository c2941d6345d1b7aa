/**
 * Claims the roots, which are the subtrees that a partial move uses on an existing target. That target may serve other
 * applications, so a root must be empty when it is claimed, and no server is stopped. `return-roots.ts` empties the roots again.
 */
import { z } from "zod";
import { askEach, isFailedRequest, listEvidence } from "../../../engine/ask";
import { filterConcurrently } from "../../../engine/concurrently";
import { defineProblem, Refusal, type Problem } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { createMigrationDirectory, getMigrationDirectory } from "../../../journal/state-directory";
import { readCopy, requireSoundCopies } from "../../../journal/stored-record";
import { withClient } from "../../protocol/client";
import { listServerNames, type Ensemble, type Server } from "../../server/ensemble";
import { isValidZnodePath, listAncestors, type Namespace } from "../../tree/namespace";
import { isExisting } from "../../tree/read";
import { surveyTree } from "../../tree/survey";
import {
  createAlwaysApplyObserver,
  defineEnsembleStep,
  type StepContextFor,
} from "../definition/define-step";
import { namesParam } from "../definition/params";
import { openNamespace } from "../tree/tree-clients";

const pathsParam = z.array(z.string().refine((path) => path !== "/" && isValidZnodePath(path))).readonly();

export const claimSchema = z.object({
  /** Paths on the servers, without any chroot. */
  roots: pathsParam,
  /** The roots and their ancestors that did not exist, and that the hand-back therefore deletes. */
  absent: pathsParam,
  /** The roots that existed with null as their data, which clients can tell from empty data. */
  withoutData: pathsParam.optional(),
});

export type RootClaim = z.output<typeof claimSchema>;

const params = claimSchema.extend({ servers: namesParam });

/** The ACL of each root that its owner had created before the claim, by path. */
const originalAclsSchema = z.record(
  z.string(),
  z.array(z.object({ perms: z.int(), scheme: z.string(), id: z.string() })),
);

export type OriginalAcls = z.output<typeof originalAclsSchema>;

export type RootsContext = StepContextFor<typeof params, { readonly ensemble: Ensemble }>;

/**
 * Refuses the roots that have data, children or an ephemeral. A root that exists but is empty is accepted, because the
 * target's owner may have created it to set its ACL or quota.
 */
export async function checkRootsEmpty(target: Namespace, roots: readonly string[]): Promise<Problem[]> {
  const problems: Problem[] = [];
  for (const root of roots) {
    const { znodes, bytes, ephemerals } = await surveyTree(target, [root]);
    if (znodes > 1 || bytes > 0 || ephemerals > 0) problems.push(rootInUseProblem(root, znodes + ephemerals));
  }
  return problems;
}

export async function observeRootClaim(target: Namespace, roots: readonly string[]): Promise<RootClaim> {
  const paths = [...new Set(roots.flatMap((root) => [root, ...listAncestors(root)]))];
  return withClient(target.open(), async (client) => {
    await client.sync();
    const absent = await filterConcurrently(paths, async (path) => !(await isExisting(client, path)));
    const present = roots.filter((root) => !absent.includes(root));
    const withoutData = await filterConcurrently(
      present,
      async (root) => (await client.getData(root)).data === null,
    );
    return { roots, absent, withoutData };
  });
}

/** @param serving the servers of the target that serve */
export function claimRootsStep(serving: Ensemble, claim: RootClaim): Step {
  return claimRoots.step({ ensemble: serving }, { params: { ...claim, servers: listServerNames(serving) } });
}

export const claimRoots = defineEnsembleStep({
  kind: "tree.claimRoots",
  id: "claim roots",
  role: "prepare",
  params,
  describe: ({ params: { roots } }) => ({
    action: `check that the target still has nothing at ${roots.join(", ")}`,
  }),
  observe: createAlwaysApplyObserver("empty", "not checked yet"),
  async apply(context) {
    const { runtime, run } = context;
    // A resumed run may repeat this step after it has copied znodes to the roots. Its claim file shows that the roots
    // were empty at first, so they are not checked again.
    const acls = (await readClaimFile(context, run)) ?? (await readAclsOfEmptyRoots(context));
    const writeClaimFile = async ({ host }: Server) => {
      await createMigrationDirectory(host, runtime.migration);
      await host.writeFile(getClaimFilePath(context, run), JSON.stringify(acls), { mode: "0600" });
    };
    await Promise.all(selectServingServers(context).servers.map(writeClaimFile));
  },
});

/** @throws Refusal if a root is not empty */
async function readAclsOfEmptyRoots(context: RootsContext): Promise<OriginalAcls> {
  const { roots } = context.params;
  const target = openStepNamespace(context);
  const problems = await checkRootsEmpty(target, roots);
  if (problems.length > 0) throw new Refusal(problems);
  return withClient(target.open(), async (client) => {
    const acls: OriginalAcls = {};
    for (const root of roots) if (await client.exists(root)) acls[root] = (await client.getACL(root)).acl;
    return acls;
  });
}

/**
 * The claim file records the roots' original ACLs, on the target's own hosts. They are kept out of the journal, because
 * ACLs contain password digests, and because any host of the source could forge the journal.
 */
function getClaimFilePath({ runtime }: RootsContext, run: string): string {
  return `${getMigrationDirectory(runtime.migration)}/roots-claimed-${run}`;
}

/**
 * Reads the original ACLs from any server that has the run's claim file. Every server that served at the time of the
 * claim got the file, so any quorum includes one that has it.
 */
export async function readClaimFile(context: RootsContext, run: string): Promise<OriginalAcls | undefined> {
  const path = getClaimFilePath(context, run);
  const kind = {
    schema: originalAclsSchema,
    ifRemoved: "The original ACLs of the target's roots are then not restored, so check them afterwards.",
  };
  const answers = await askEach(selectServingServers(context).servers, ({ host }) =>
    readCopy(host, path, kind),
  );
  const [acls] = requireSoundCopies(listEvidence(answers), path, kind);
  const failures = answers.map(([, answer]) => answer).filter(isFailedRequest);
  // The file counts as absent only if most hosts say so.
  if (!acls && failures[0] && failures.length >= answers.length / 2) throw failures[0].error;
  return acls;
}

function selectServingServers({ ensemble, params: { servers } }: RootsContext): Ensemble {
  return ensemble.selectServers(servers);
}

export function openStepNamespace(context: RootsContext): Namespace {
  return openNamespace(context.runtime, selectServingServers(context), context.params.roots);
}

const rootInUseProblem = defineProblem("target-root-in-use", (root: string, znodes: number) => ({
  where: `target: ${root}`,
  message: `this subtree has ${znodes} znode${znodes === 1 ? "" : "s"} that this migration did not put there. The move would replace them.`,
  fix:
    "Check that source and target are not swapped, and that no other application uses this path. " +
    "Name only the consumer's own root, and not a parent that it shares. If nobody needs these znodes, have the target's owner delete them.",
}));
