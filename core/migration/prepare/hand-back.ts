/**
 * Plans how an existing target is handed back to its owner, running and with the data that it had before. An existing target is
 * one that somebody else has installed. A migration borrows its servers or some root znodes, which `state/custody.ts` tracks.
 */
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import { advise, OR, repair, SAME_COMMAND } from "../../engine/remedy";
import { buildStages, listSteps, type Plan, type Stage } from "../../engine/step";
import { findReachable } from "../../host/reachable";
import { isAtOrBelow } from "../../zookeeper/protocol/znode-path";
import { listServerNames, type Ensemble, type Server } from "../../zookeeper/server/ensemble";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import { restoreOwnDataStep } from "../../zookeeper/steps/custody/restore-own-data";
import { returnRootsStep } from "../../zookeeper/steps/custody/return-roots";
import { removeForwardingStep } from "../../zookeeper/steps/forwarding/steps";
import { awaitQuorumStep } from "../../zookeeper/steps/service/await-quorum";
import { startStep } from "../../zookeeper/steps/service/start";
import { listRebuiltRoots, observeConsumers } from "../declared-consumers";
import { getRequestedRoute } from "../inputs/route";
import { checkConsumersAvoidTarget } from "../preflight/clients/target-addresses";
import { selectServingTarget } from "../preflight/data/target-roots";
import type { MigrationContext } from "../state/context";
import {
  findOverdueCustody,
  findWriteBound,
  readCustody,
  type BorrowedServers,
  type Custody,
} from "../state/custody";

/**
 * For the deferred work after a move was undone.
 * @returns undefined if nothing is due, while a host that the hand-back needs is down, or while reopening is unsafe
 */
export async function planOverdueHandBack(context: MigrationContext): Promise<Plan | undefined> {
  const custody = findOverdueCustody(context.history);
  if (!custody || (await listAwaitedHosts(context, custody)).length > 0) return undefined;
  if ((await checkReopening(context, custody)).length > 0) return undefined;
  return planHandBack(context, custody);
}

/**
 * For `pulumi destroy`, after the rollback.
 * @returns undefined if the migration has borrowed nothing
 * @throws Refusal while a host that the hand-back needs is down, or while reopening is unsafe
 */
export async function planFinalHandBack(context: MigrationContext): Promise<Plan | undefined> {
  const custody = readCustody(context.history);
  if (!custody) return undefined;
  const missing = await listAwaitedHosts(context, custody);
  if (missing.length > 0) throw new Refusal([hostsMissingProblem(missing)]);
  const problems = await checkReopening(context, custody);
  if (problems.length > 0) throw new Refusal(problems);
  return planHandBack(context, custody);
}

/**
 * Refuses to give borrowed servers back while a consumer's files still name them. They reopen without the migrated
 * data, so that consumer could write to either ensemble.
 */
export async function checkReopening(context: MigrationContext, { servers }: Custody): Promise<Problem[]> {
  return servers ? checkConsumersAvoidTarget(context) : [];
}

async function planHandBack(context: MigrationContext, custody: Custody): Promise<Plan> {
  const { servers } = custody;
  const target = context.runtime.ensemble("target");
  return {
    title: "hand the target back to its owner",
    operation: { kind: "maintenance", handsBack: true },
    stages: [
      ...(servers ? planServerReturn(target, servers) : []),
      ...(await planRootReturn(context, custody)),
    ],
  };
}

/** Ends the forwarding, restores the servers' own data if a migration has replaced it, and opens them to clients. */
function planServerReturn(target: Ensemble, { takeOverRun, wereFilled }: BorrowedServers): Stage[] {
  // `opens` removes the firewall rule that has kept clients out. `servesOthers` says that the owner's clients use the server
  // from now on, so that no undo may stop it again.
  const startForOwner = (server: Server) => startStep(target, server, { opens: true, servesOthers: true });
  return buildStages(
    "clean up",
    target.mayForward ? target.servers.map(removeForwardingStep) : [],
    wereFilled ? [restoreOwnDataStep(target, takeOverRun)] : [],
    target.servers.map(startForOwner),
    [awaitQuorumStep(target, target.servers[0] as Server)],
  );
}

/**
 * Plans the step that empties the borrowed roots. It also deletes the roots and their ancestors that did not exist before the
 * move. It leaves a root alone if another application may have written there since the migration's last write.
 */
async function planRootReturn(context: MigrationContext, { claim, claimRuns }: Custody): Promise<Stage[]> {
  if (claim.roots.length === 0) return [];
  // The claim comes from the journal, which is not trusted to say what may be deleted. So the arguments must cover a root too.
  const declaredRoots = await listDeclaredRoots(context);
  const roots = [...new Set(claim.roots)].filter((root) => isWithinAny(root, declaredRoots));
  if (roots.length === 0) return [];

  const pathsAbsentBeforeMove = claim.absent.filter((path) => isRootOrAncestor(path, roots));
  const servingTarget = await selectServingTarget(context);
  const lastOwnWrite = findWriteBound(context.history);
  const step = returnRootsStep(servingTarget, {
    roots,
    absent: pathsAbsentBeforeMove,
    claimRuns,
    bound: lastOwnWrite,
  });
  return buildStages("clean up", [step]);
}

/**
 * Lists the subtrees that the arguments let the migration write on the target: those that the move copies, and those that
 * consumers rebuild there by themselves after a move that copies nothing.
 */
async function listDeclaredRoots(context: MigrationContext): Promise<string[]> {
  const copiedRoots = getRequestedRoute(context.args, "target").roots ?? [];
  // Only a consumer's driver knows its subtrees. The consumers are observed as for a rollback, because the source is active.
  const consumers = await observeConsumers(context, "source");
  return [...copiedRoots, ...listRebuiltRoots(consumers)];
}

function isWithinAny(path: string, subtrees: readonly string[]): boolean {
  return subtrees.some((subtree) => isAtOrBelow(path, subtree));
}

/** For the root `/apps/ck`, this is true of `/apps/ck` and `/apps`. */
function isRootOrAncestor(path: string, roots: readonly string[]): boolean {
  return roots.some((root) => isAtOrBelow(root, path));
}

/**
 * Lists the hosts that the hand-back has to wait for. Borrowed roots need only a quorum that serves. Borrowed servers
 * are handed back only together, and only once no step is left for any of them. A server that came back later with the
 * copy could win an election, and a step that ran later would stop a server that is in use again.
 */
async function listAwaitedHosts({ runtime, history }: MigrationContext, custody: Custody): Promise<string[]> {
  const target = runtime.ensemble("target");
  const names = listServerNames(target);
  const hasBorrowedOnlyRoots = !custody.servers;
  if (hasBorrowedOnlyRoots) return (await hasServingQuorum(target)) ? [] : names;
  const outstandingSteps = [
    ...listSteps({ stages: history.deferred }),
    ...(history.pendingMove?.begunSteps ?? []).filter(({ undo }) => undo !== undefined),
  ];
  const reachable = await findReachable(target.servers.map(({ host }) => host));
  return names.filter((name) => !reachable.has(name) || outstandingSteps.some(({ host }) => host === name));
}

const hostsMissingProblem = defineProblem("hand-back-hosts-missing", (names: readonly string[]) => ({
  where: names.join(", "),
  message:
    "the source has the data again, but the target cannot be handed back to its owner while these hosts are down or broken.",
  ...advise`Bring ${repair(names, "them")} back, and run ${SAME_COMMAND} again. ${OR}If they are gone for good, run pulumi stack rm --force.
    The other hosts of the target then keep the outdated copy, so their owner must delete version-2 on each before using them.`,
}));
