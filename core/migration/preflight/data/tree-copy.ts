/**
 * Checks that the strategy `tree` can copy its subtrees (the *roots*) exactly, and copy them back. It works as an
 * ordinary client, which has two limits:
 * - ACLs can keep it from reading or writing a znode. Every znode is copied there and, in a rollback, back, so its ACL
 *   is tested against both ensembles. An `AclSubject` says how one ensemble treats ACLs: whether they restrict our
 *   login, and which schemes it accepts.
 * - It cannot reproduce containers and TTL znodes. These are refused, unless the user has set `makeZnodesPersistent`.
 *
 * A `Namespace` is a client's access to one ensemble's tree, and a *survey* is a walk over the roots that notes the
 * unusual ACLs.
 */
import type { Problem } from "../../../engine/errors";
import type { Route } from "../../../engine/route";
import { isEnabled } from "../../../zookeeper/config/setting-values";
import { getTargetSettings, isManaged } from "../../../zookeeper/config/target";
import { copyBulk } from "../../../zookeeper/steps/tree/copy-bulk";
import { checkNoExpiringZnodes } from "../../../zookeeper/steps/tree/expiring-znodes";
import { buildTreeCopySpec } from "../../../zookeeper/steps/tree/tree-clients";
import {
  listAclObstacles,
  surveyTree,
  toAclSubject,
  type AclSubject,
  type Namespace,
} from "../../../zookeeper/tree";
import type { TreeSurvey } from "../../../zookeeper/tree/survey";
import { omitServers } from "../../inputs/sides";
import type { MigrationContext } from "../../state/context";
import type { History } from "../../state/history";
import type { ObservedMigration } from "../facts";
import { hasAuthProvider } from "../settings/check-live";
import { openServingTarget } from "./serving-target";
import { surveyRoots } from "./source-data";

export async function checkTreeMigration(migration: ObservedMigration): Promise<Problem[]> {
  const { args, source } = migration;
  const survey = await surveyRoots(migration);
  const { namespace: sourceNamespace, roots, excluded } = survey;

  const bothSides = [toAclSubject(sourceNamespace), toTargetAclSubject(migration, sourceNamespace)];
  const aclProblems = await checkAcls(sourceNamespace, survey, bothSides);
  if (args.makeZnodesPersistent) return aclProblems;
  const expiring = await checkNoExpiringZnodes(source, { roots, excluded });
  return [...aclProblems, ...expiring.problems];
}

/**
 * Surveys the trees of both ensembles, because the rollback reads the target's znodes and replaces the source's.
 * @param notServing the servers of both sides that do not serve
 */
export async function checkTreeRollback(
  { runtime, args, history }: MigrationContext,
  { roots = [] }: Route,
  notServing: ReadonlySet<string>,
): Promise<Problem[]> {
  if (roots.length === 0) return [];
  const target = omitServers(runtime.ensemble("target"), notServing);
  const source = omitServers(runtime.ensemble("source"), notServing);
  const excluded = listPathsExcludedByMigration(history);
  const {
    from: targetNamespace,
    to: sourceNamespace,
    isExcluded,
  } = buildTreeCopySpec(runtime, { from: target, to: source, roots, excluded });

  const surveyAndCheckAcls = async (namespace: Namespace) => {
    const survey = await surveyTree(namespace, roots, { excluded: isExcluded });
    return checkAcls(namespace, survey, [toAclSubject(targetNamespace), toAclSubject(sourceNamespace)]);
  };
  const problemsBySide = await Promise.all([
    surveyAndCheckAcls(targetNamespace),
    surveyAndCheckAcls(sourceNamespace),
  ]);
  const aclProblems = problemsBySide.flat();
  if (args.makeZnodesPersistent) return aclProblems;
  const expiring = await checkNoExpiringZnodes(target, { roots, excluded });
  return [...aclProblems, ...expiring.problems];
}

/** A rollback leaves out the same paths below the roots as the migration did. */
function listPathsExcludedByMigration(history: History): readonly string[] {
  const migration = history.findLastMoveTo("target");
  if (!migration) return [];
  return copyBulk.findParams(migration.plan)?.excluded ?? [];
}

/** Refuses the znodes of one surveyed tree whose ACLs would stop the copy on either side. */
async function checkAcls(
  namespace: Namespace,
  survey: TreeSurvey,
  bothSides: readonly AclSubject[],
): Promise<Problem[]> {
  const obstacles = await listAclObstacles(namespace, survey, bothSides);
  return obstacles.flatMap(({ problems }) => problems);
}

/**
 * An existing target is asked how it treats ACLs. A managed target may not be installed yet, so its arguments have to
 * tell.
 */
function toTargetAclSubject(migration: ObservedMigration, source: Namespace): AclSubject {
  const { target } = migration.args;
  if (!isManaged(target)) return toAclSubject(openServingTarget(migration));
  const settings = getTargetSettings(target);
  const superDigest = settings.get("DigestAuthenticationProvider.superDigest");
  return {
    name: "target",
    async isExempt() {
      // We log in to both ensembles with the same credentials, so our identities on the source are those on the target
      // too.
      const identities = (await source.identities?.()) ?? [];
      return isEnabled(settings, "skipACL") || identities.some(({ id }) => id === superDigest);
    },
    // The scheme `ip` is built in.
    acceptsEntry: async ({ scheme }) => scheme === "ip" || hasAuthProvider(target, scheme),
  };
}
