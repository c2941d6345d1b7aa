/**
 * Protects the source in a rollback by the strategy `tree`. That rollback makes the source's subtrees equal to the
 * target's, so it would wipe them if the target has lost its data since the migration.
 *
 * To notice such a loss, the migration has recorded a *stamp* of each subtree's top znode (its *root*) on the target.
 * The stamp includes the root's creation time, so it no longer matches once the root has been deleted, even if a client
 * has created it again.
 */
import type { Loss } from "../../../engine/consent";
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, type Advice } from "../../../engine/remedy";
import type { Route } from "../../../engine/route";
import { createDigestCredentialsReader } from "../../../zookeeper/steps/tree/tree-clients";
import { verifyCopy } from "../../../zookeeper/steps/tree/verify-copy";
import { createNamespace } from "../../../zookeeper/tree/namespace";
import { listReplacedRoots, readRootStamps, type RootStamp } from "../../../zookeeper/tree/root-stamps";
import type { MigrationContext } from "../../state/context";

/**
 * Refuses the rollback if a subtree that was copied to the target has since been deleted or created again there, unless
 * the operator accepts the loss.
 * @param notServing the servers that do not serve
 */
export async function checkTreeRootsNotReplaced(
  { runtime, history }: MigrationContext,
  { roots = [] }: Route,
  notServing: ReadonlySet<string>,
): Promise<Problem[]> {
  const stampsOfMigration = verifyCopy.findResult(history.findLastMoveTo("target"))?.stamps ?? [];
  const recordedStamps = stampsOfMigration.filter(({ path }) => roots.includes(path));
  if (recordedStamps.length === 0) return [];

  const servers = runtime.ensemble("target").servers.filter(({ name }) => !notServing.has(name));
  const target = createNamespace({ name: "target", servers, digest: createDigestCredentialsReader(runtime) });
  const replacedPaths = await listReplacedRoots(target, recordedStamps);
  if (replacedPaths.length === 0) return [];

  const currentStamps = await readRootStamps(target, replacedPaths);
  const loss = describeLoss(replacedPaths, currentStamps, history.lastMoveId);
  if (runtime.consent.accepts(loss)) return [];
  return [rootsReplacedProblem(replacedPaths, runtime.consent.offer(loss))];
}

/**
 * Describes the loss for the operator's consent. The operator reads "The source would continue", followed by `outcome`.
 * The other fields are hashed into the token that accepts the loss.
 */
function describeLoss(
  replacedPaths: readonly string[],
  currentStamps: readonly RootStamp[],
  lastMoveId: string | undefined,
): Loss {
  return {
    kind: "replaced-roots",
    continues: "source",
    run: lastMoveId,
    // This loss is one of subtrees, and not of some hosts' data or of the transactions after some zxid.
    hosts: [],
    zxid: undefined,
    // The creation times tie the token to the roots that exist now. If a root is replaced once more, a new token is
    // needed.
    evidence: [replacedPaths, currentStamps.map(({ ctime }) => ctime)],
    outcome: `with what the target now has at ${replacedPaths.join(", ")}, and its own znodes there would stay only in a dump beside the journal`,
  };
}

const rootsReplacedProblem = defineProblem(
  "tree-root-replaced",
  (paths: readonly string[], offer: Advice) => ({
    where: `target: ${paths.join(", ")}`,
    message:
      "this subtree is missing or was created again since the migration, as after a loss of the target's data. " +
      "A rollback would delete the source's znodes that it lacks.",
    ...advise`Restore the target's files if you can. ${OR}If this tree is the right one, roll back with it. ${offer}`,
  }),
);
