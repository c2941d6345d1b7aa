/**
 * Plans the starts and restarts of one round (`plan.ts`), in an order that keeps the quorum. Pure.
 *
 * 1. Immediate changes. The members that give the quorum no vote, such as new or stopped members, are stopped and
 *    configured concurrently. So are all members of a round that gives up the quorum. Those with data start together,
 *    and the empty members then join one at a time.
 * 2. Checks. The plan waits for all servers. If one cannot join, the change stops while the others still serve.
 * 3. Rolling restart. The serving members are changed one at a time, the leader last.
 *
 * A server's new files pass two tests. A _login trial_ logs in to a temporary server with those files, if clients log
 * in. The _confirmation_ writes through the running server, and then discards its previous files. Until then the server
 * is _unconfirmed_. Each server gets one login trial: before its start if that prolongs no outage, and otherwise in phase 2.
 *
 * The round's context names these servers:
 * - `liveMembers` run already, or are started by this round.
 * - `lateLeaver` is a removed member that runs until the followers are restarted, because the leader needs its vote. If
 *   it is itself the leader, it must first give up the lead. That _handover_ is planned instead of phases 2 and 3.
 * - `membersAndLeaver` are both of the above.
 */
import type { Stage } from "../../../engine/step";
import { checkMetricsStep } from "./check-metrics";
import { hasDrift } from "./drift";
import { retireStep, startUnchangedStep } from "./member-steps";
import { isDead, type ServerState } from "./observe";
import { planEmptyMemberStarts } from "./plan-empty-members";
import {
  planAclChecks,
  planAwaitQuorum,
  planConfiguration,
  planConfirmations,
  planLoginTrials,
  planStarts,
  planStops,
} from "./plan-stages";
import type { RoundContext } from "./round-context";
import { listRollingRestarts, selectImmediateChanges, type ImmediateChanges } from "./select-restarts";

export function planRestarts(context: RoundContext): Stage[] {
  const { args, liveMembers, round, lateLeaver } = context;
  const immediate = selectImmediateChanges(context);
  const immediateStages = [
    planStops(args, immediate.all),
    ...planJointStart(context, immediate),
    ...planEmptyMemberStarts(context, immediate),
  ];

  // The order of the rolling restart depends on who leads next. So the plan ends after the handover, and the round is
  // planned again.
  if (lateLeaver?.mode === "leader") return [...immediateStages, ...planLeaderHandover(context, lateLeaver)];

  // Among the followers, those that a later round removes restart last.
  const outdated = listRollingRestarts(args, liveMembers, round.removedInLaterRounds);
  const rolling = without(outdated, immediate.all);
  return [
    ...immediateStages,
    ...planChecks(context, immediate, rolling),
    ...planRollingRestarts(context, rolling),
  ];
}

/** Configures the members that were just stopped or were down, and starts those with data together. */
function planJointStart(context: RoundContext, immediate: ImmediateChanges): Stage[] {
  const { args, ensemble, lateLeaver } = context;
  // An empty member is configured and tried later, right before its own start. A member that a move keeps stopped is
  // configured now, although it is not started.
  const configuredNow = without(immediate.all, immediate.empty);
  const triedNow = without(immediate.triedBeforeStart, immediate.empty);
  const starts = planStarts(ensemble, immediate.startedTogether);
  // The round counts on the late leaver's vote. If an interrupted run has left that server stopped, it starts with the
  // files that it has.
  if (lateLeaver && isDead(lateLeaver)) starts.push(startUnchangedStep(args, lateLeaver.name));
  return [
    planConfiguration(args, configuredNow, { keepingPreviousFiles: immediate.keepingPreviousFiles }),
    planLoginTrials(context, triedNow),
    { phase: "start", steps: starts },
  ];
}

/**
 * Makes another server lead, by stopping a leader that is to leave and starting it again as a follower. This must
 * precede the restarts, because a server with the new list of members ignores a leader that is not on that list.
 */
function planLeaderHandover(context: RoundContext, leader: ServerState): Stage[] {
  const { args, liveMembers, membersAndLeaver } = context;
  return [
    planStops(args, [leader]),
    planAwaitQuorum(context, liveMembers, { id: "joined without the leader" }),
    { phase: "start", steps: [startUnchangedStep(args, leader.name)] },
    planAwaitQuorum(context, membersAndLeaver),
  ];
}

/**
 * Waits for the quorum, and tests the unconfirmed members. The members in `rolling` are tested after their own restarts
 * instead.
 */
function planChecks(
  context: RoundContext,
  immediate: ImmediateChanges,
  rolling: readonly ServerState[],
): Stage[] {
  const { args, membersAndLeaver } = context;
  const stages: Stage[] = [];
  const changesAnyServer = immediate.all.length + rolling.length > 0;
  if (mustAwaitQuorum(context, { changesAnyServer })) stages.push(planAwaitQuorum(context, membersAndLeaver));
  if (args.metrics)
    stages.push({ phase: "start", steps: immediate.started.map(({ name }) => checkMetricsStep(args, name)) });

  // An unconfirmed member may have joined right before an interruption. It must not become the leader unchecked.
  const joined = context.liveMembers.filter(
    (state) => state.isUnconfirmed || immediate.started.includes(state),
  );
  stages.push(...planAclChecks(context, joined));

  const unconfirmed = without(listUnconfirmedMembers(context, immediate), rolling);
  const notTriedYet = without(unconfirmed, immediate.triedBeforeStart);
  stages.push(planLoginTrials(context, notTriedYet));
  return [...stages, ...planConfirmations(context, unconfirmed)];
}

function mustAwaitQuorum(
  { args, liveMembers, lateLeaver, leaveDown }: RoundContext,
  { changesAnyServer }: { readonly changesAnyServer: boolean },
): boolean {
  // The round counts on the late leaver's vote, so it must be seen to have joined.
  if (lateLeaver) return true;
  // `leaveDown` means that a move may have stopped the servers on purpose. A missing quorum is then no fault, so the
  // plan waits only if it changes a server itself.
  if (leaveDown) return changesAnyServer;
  // If every member serves with the wanted release and files, there is nothing to wait for.
  return hasDrift(args, liveMembers);
}

/**
 * A member needs a confirmation in three cases: an earlier run has left it unconfirmed, it has just joined without data
 * and so has never handled a write, or it has just kept its previous files, which only a confirmation discards.
 */
function listUnconfirmedMembers(
  { liveMembers }: RoundContext,
  { empty, keepingPreviousFiles }: ImmediateChanges,
): ServerState[] {
  return liveMembers.filter(
    (state) => state.isUnconfirmed || empty.includes(state) || keepingPreviousFiles.includes(state),
  );
}

/** Restarts the followers while the late leaver still votes, then retires the late leaver, and then restarts the leader. */
function planRollingRestarts(context: RoundContext, rolling: readonly ServerState[]): Stage[] {
  const { args, liveMembers, membersAndLeaver, lateLeaver } = context;
  const followers = rolling.filter(({ mode }) => mode !== "leader");
  const leaders = rolling.filter(({ mode }) => mode === "leader");
  return [
    ...followers.flatMap((state) => planRestart(context, state, membersAndLeaver)),
    { phase: "install", steps: lateLeaver ? [retireStep(args, lateLeaver.name)] : [] },
    ...leaders.flatMap((state) => planRestart(context, state, liveMembers)),
  ];
}

/** @param peers the servers that must be in sync afterwards */
function planRestart(context: RoundContext, state: ServerState, peers: readonly ServerState[]): Stage[] {
  const { args, ensemble } = context;
  return [
    planStops(args, [state]),
    planConfiguration(args, [state], { keepingPreviousFiles: [state] }),
    planLoginTrials(context, [state]),
    { phase: "start", steps: planStarts(ensemble, [state]) },
    planAwaitQuorum(context, peers, { id: `joined after ${state.name}`, via: state }),
    ...planAclChecks(context, [state]),
    ...planConfirmations(context, [state]),
  ];
}

function without(states: readonly ServerState[], excluded: readonly ServerState[]): ServerState[] {
  return states.filter((state) => !excluded.includes(state));
}
