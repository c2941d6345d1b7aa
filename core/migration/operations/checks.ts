/**
 * The checks that come before an action is planned. `up` and the preview both call these functions.
 *
 * Add a check here, to `preflight/migration-checks.ts` or as a step of the plan, and never to
 * `move.ts`: the preview would then pass where `up` fails.
 */
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import {
  advise,
  advisesOtherHosts,
  OR,
  repair,
  SAME_COMMAND,
  unset,
  UP_WITH_REFRESH,
} from "../../engine/remedy";
import { isPastPointOfNoReturn } from "../../engine/execute";
import { findReachable } from "../../host/reachable";
import { checkQuorumServes } from "../../zookeeper/observation/donor";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { hasLeader } from "../../zookeeper/protocol/srvr";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import { rejoin } from "../../zookeeper/steps/undo/rejoin";
import { checkDataIntact } from "../../zookeeper/observation/data-intact";
import { checkTreeRootsNotReplaced, findDataBaseline } from "../preflight/data-baseline";
import { listDeferredSteps } from "../prepare/deferred";
import { hasArmed } from "../state/history";
import type { Action } from "../state/next";
import { getRequestedRoute } from "../state/route";
import { getRecordedEnsemble } from "../state/sides";
import type { MigrationContext } from "../state/context";
import { checkFinalize, isFinalizingUnavoidable } from "../prepare/finalize";
import { requirePausedConsumersDeclared } from "../preflight/check-consumers";
import { refuseChangedForwarding } from "../preflight/forwarding";
import { requireHostNamesUnchanged } from "../session/check-run";
import { refuseConflictingMigration } from "../session/other-migrations";
import { requireRollbackUndoable } from "../session/retired-source";
import { reviewUnfinishedChange } from "./install";

/** A refused preview also blocks the repair that the same `up` would have begun with. */
export const REPAIR_FIRST = advise`Fix the cause, and run the preview again. To have stopped servers started, remove
  ${unset("finalized")}, run ${UP_WITH_REFRESH}, and finalize afterwards.`;

const REPAIR_AND_FINALIZE = advise`Fix the cause, and run ${UP_WITH_REFRESH}, which starts stopped servers before it finalizes.`;

/** @throws Refusal if the arguments contradict what the journals say about these hosts */
export async function checkMigration({ runtime, args, history }: MigrationContext): Promise<void> {
  await refuseConflictingMigration(runtime, args, history);
  const unfinished = history.pendingMove ?? history.standby;
  if (unfinished) requireHostNamesUnchanged(unfinished, args);
  await requireRollbackUndoable({ runtime, args, history });
  refuseChangedForwarding(args, history);
  requirePausedConsumersDeclared(args, history);
}

export interface UpdateFacts {
  /**
   * Whether the same update changes the target's hosts. The ensemble's resource has then checked the members, with the
   * logins of those that leave.
   * @default false
   */
  readonly changesMembers?: boolean;
  /** Whether the ensemble's resource may still repair the target, so that `up` repeats these checks. @default false */
  readonly precedesRepairs?: boolean;
}

/**
 * Proves that the active side has its data, before actions that copy it or give up the other side. No consent overrides
 * this, because the other side may hold the only copy.
 *
 * @param actions the actions that remain. An undo that comes first may discard a standby's copy, so it is refused too.
 * @throws Refusal
 */
export async function checkBeforeActions(
  context: MigrationContext & UpdateFacts,
  actions: readonly Action[],
): Promise<void> {
  const { runtime, args, history } = context;
  const { pendingMove, active } = history;
  // Clients are waiting for an interrupted cutover, which `interrupted-commit.ts` and the undo's guards check instead.
  if (pendingMove && (hasArmed(pendingMove) || isPastPointOfNoReturn(pendingMove))) return;
  // The preview reviews the target's members only if the move is its first action.
  if (actions[0]?.kind === "move" && active === "source" && !context.precedesRepairs)
    await refuseRevertedReplacement(context);
  const finalizes = actions.some(({ kind }) => kind === "finalize");
  const moves = actions.some(({ kind }) => kind === "move" || kind === "resume");
  if (!finalizes && (!moves || getRequestedRoute(args, args.active).strategy === "none")) return;
  const ensemble = getRecordedEnsemble(runtime, history.runs, active);
  const outages = finalizes ? await checkReadyToFinalize(context, ensemble) : [];
  // A server that has missed a rollback loses its files before it rejoins, even if they are from a later epoch.
  const outdated = listDeferredSteps(context)
    .flat()
    .flatMap(({ kind, host }) => (kind === rejoin.kind ? host : []));
  const statuses = (await ensemble.status()).filter(
    (status) => hasLeader(status) || !outdated.includes(status.name),
  );
  const problems = [
    ...outages,
    ...(await checkDataIntact(ensemble, statuses, findDataBaseline(history, active))),
  ];
  if (problems.length === 0) problems.push(...(await checkResumedRollback(context, actions)));
  if (problems.length > 0) throw new Refusal(problems);
}

/**
 * Whether the problem shows that `hosts` was set back during a replacement. The ensemble's resource tolerates that so that
 * a rollback can run, but a migration would start the replaced member again.
 */
export function isRevertedReplacement({ code }: Problem): boolean {
  return code === "member-id-passed-on" || code === "new-member-has-data";
}

async function refuseRevertedReplacement({ args }: MigrationContext): Promise<void> {
  const { problems = [] } = (await reviewUnfinishedChange(args.target)) ?? {};
  if (problems.some(isRevertedReplacement)) throw new Refusal(problems.filter(isRevertedReplacement));
}

/**
 * Checks that the ensemble serves, because without a leader nothing shows which data it will keep.
 * @throws Refusal if a replacement of a member has to be finished first
 */
async function checkReadyToFinalize(
  context: MigrationContext & UpdateFacts,
  ensemble: Ensemble,
): Promise<Problem[]> {
  const isUnavoidable = isFinalizingUnavoidable(context);
  if (isUnavoidable && (context.precedesRepairs || (await hasServingQuorum(ensemble)))) return [];
  if (!isUnavoidable && !context.changesMembers) await requireMembersSettled(context);
  const advice = isUnavoidable ? REPAIR_AND_FINALIZE : REPAIR_FIRST;
  return checkQuorumServes(await observeEnsemble(ensemble)).map((problem) => ({ ...problem, ...advice }));
}

/**
 * Refuses to finalize while an interrupted replacement of a member can only be finished by editing `hosts`. The ensemble's
 * resource does not refuse this itself, because that would also block a rollback.
 */
async function requireMembersSettled({ args }: MigrationContext): Promise<void> {
  const { problems = [] } = (await reviewUnfinishedChange(args.target)) ?? {};
  const blocking = problems
    .filter(advisesOtherHosts)
    .map(({ fix, remedies: [preferred = []] = [], ...problem }) => ({
      ...problem,
      ...advise`${{ fix, remedies: [preferred] }} Remove ${unset("finalized")} for that update, and finalize afterwards.`,
    }));
  if (blocking.length > 0) throw new Refusal(blocking);
}

/** A resumed rollback by `tree` is not planned again, although a loss of the target's data may be what interrupted it. */
async function checkResumedRollback(
  context: MigrationContext,
  [action]: readonly Action[],
): Promise<Problem[]> {
  const route = action?.kind === "resume" ? action.run.plan.route : undefined;
  if (route?.to !== "source" || route.strategy !== "tree") return [];
  const statuses = await context.runtime.ensemble("target").status();
  if (!statuses.some(hasLeader)) return [];
  const silent = statuses.filter((status) => !hasLeader(status)).map(({ name }) => name);
  return checkTreeRootsNotReplaced(context, route, new Set(silent));
}

/** @throws Refusal if finalizing would cut off a client or delete data, or cannot log in to a host of the target */
export async function checkBeforeFinalize(context: MigrationContext): Promise<void> {
  // Every host of the target gets a mark, and the first one closes the rollback.
  const { servers } = context.runtime.ensemble("target");
  const reachable = await findReachable(servers.map(({ host }) => host));
  const missing = servers.map(({ name }) => name).filter((name) => !reachable.has(name));
  const isBlocked = missing.length > 0 && !isFinalizingUnavoidable(context);
  const problems = isBlocked ? [targetUnreachableProblem(missing)] : await checkFinalize(context);
  if (problems.length > 0) throw new Refusal(problems);
}

const targetUnreachableProblem = defineProblem("finalize-target-unreachable", (names: readonly string[]) => ({
  where: names.join(", "),
  found: "a host of the target that we cannot log in to",
  expected: "every host of the target reachable, because each records that the rollback is closed",
  ...advise`Bring ${repair(names, "it")} back, and run ${SAME_COMMAND} again.
    ${OR}If it is gone for good, remove ${unset("finalized")}, replace it in target.hosts, and finalize afterwards.`,
}));
