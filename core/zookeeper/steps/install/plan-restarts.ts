/**
 * Plans the starts and restarts of one round (`plan.ts`), in an order that keeps the quorum. Pure.
 *
 * 1. Immediate restarts. The members that give the quorum no vote, such as new or stopped ones, are configured concurrently. So are
 *    all members of a round that gives up the quorum. Those with data start together, and the empty ones then join one at a time.
 * 2. Checks. The plan waits for all servers. If one cannot join, the change stops while the others still serve.
 * 3. Rolling restart. The serving members are changed one at a time, the leader last.
 *
 * A server's new files pass two tests. A _login trial_ logs in to a temporary server with those files, if clients log in. The
 * _confirmation_ writes through the running server, and then discards its previous files. Until then the server is _unconfirmed_.
 *
 * The `lateLeaver` is a removed member that runs until the followers are restarted, because the leader needs its vote.
 */
import type { Stage } from "../../../engine/step";
import type { MemberData } from "../../server/member-data";
import { planEmptyMemberJoins } from "../service/await-quorum";
import { startStep } from "../service/start";
import { checkMetricsStep } from "./check-metrics";
import { describeDrift } from "./drift";
import { retireStep, startUnchangedStep } from "./member-steps";
import { isDead, type ServerState } from "./observe";
import {
  planConfiguration,
  planConfirmations,
  planJoin,
  planLoginTrials,
  planStarts,
  planStops,
} from "./plan-stages";
import type { RoundContext } from "./round-context";
import {
  listRollingRestarts,
  orderByData,
  selectImmediateRestarts,
  type ImmediateRestart,
} from "./select-restarts";

export function planRestarts(context: RoundContext): Stage[] {
  const { args, liveMembers, round, lateLeaver } = context;
  const immediate = selectImmediateRestarts(context);
  const immediateStages = [
    ...planJointStart(context, immediate),
    ...planEmptyServerStarts(context, immediate),
  ];

  // The order of the rolling restart depends on who leads next. So the plan ends after the handover, and the round is planned again.
  if (lateLeaver?.mode === "leader") return [...immediateStages, ...planLeaderHandover(context, lateLeaver)];

  const restarted = listStates(immediate);
  const outdated = listRollingRestarts(args, liveMembers, round.leavesLater);
  const rolling = outdated.filter((state) => !restarted.includes(state));
  return [
    ...immediateStages,
    ...planChecks(context, immediate, rolling),
    ...planRollingRestarts(context, rolling),
  ];
}

/** Stops all members of the immediate restart. Then configures all but the empty ones, and starts them unless they are left down. */
function planJointStart(context: RoundContext, immediate: readonly ImmediateRestart[]): Stage[] {
  const { args, ensemble, lateLeaver } = context;
  const configured = immediate.filter(({ start }) => start !== "alone");
  const restorable = listStates(configured.filter(({ keepsPreviousFiles }) => keepsPreviousFiles));
  const started = immediate.filter(({ start }) => start === "together");
  const starts = planStarts(ensemble, listStates(started));
  if (lateLeaver && isDead(lateLeaver)) starts.push(startUnchangedStep(args, lateLeaver.name));
  return [
    planStops(args, listStates(immediate)),
    planConfiguration(args, listStates(configured), { restorable }),
    planLoginTrials(context, listTriedBeforeStart(started)),
    { phase: "start", steps: starts },
  ];
}

/** Starts the empty members one at a time. Before each start, the servers that run by then must have synced with a leader. */
function planEmptyServerStarts(context: RoundContext, immediate: readonly ImmediateRestart[]): Stage[] {
  const emptyMembers = immediate.filter(({ start }) => start === "alone");
  if (emptyMembers.length === 0) return [];

  // An empty server that this plan does not restart is running already, and counts as present like the servers with data.
  const { first: withData, later: withoutData } = orderByData(context);
  const isStartedHere = (data: MemberData) => emptyMembers.some(({ state }) => state.data === data);
  const present = [...withData, ...withoutData.filter((data) => !isStartedHere(data))];
  const joining = withoutData.filter(isStartedHere);

  const planStart = (name: string) => planEmptyServerStart(context, name, emptyMembers);
  return [
    planWaitForLoadingServers(context),
    ...planEmptyMemberJoins(context.ensemble, { first: present, later: joining }, planStart),
  ];
}

/**
 * A server that is still loading its data does not answer, and takes no part in an election, so the empty servers must wait for it.
 * A start step does that: on a server that runs already, it only waits for an answer.
 */
function planWaitForLoadingServers({ ensemble, liveMembers }: RoundContext): Stage {
  const loading = liveMembers.filter(({ mode }) => mode === "no answer");
  const steps = planStarts(ensemble, loading).map((step) => ({ ...step, id: `await ${step.host}` }));
  return { phase: "start", steps };
}

/**
 * An empty server is configured only right before its start. Once it has a `myid` and an enabled unit, systemd or a reboot could
 * start it at any moment, even after this run is interrupted.
 */
function planEmptyServerStart(
  context: RoundContext,
  name: string,
  emptyMembers: readonly ImmediateRestart[],
): Stage[] {
  const thisMember = emptyMembers.filter(({ state }) => state.name === name);
  return [
    planConfiguration(context.args, listStates(thisMember)),
    planLoginTrials(context, listTriedBeforeStart(thisMember)),
    { phase: "start", steps: [startStep(context.ensemble, { name }, { withoutData: true })] },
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
    planJoin(context, liveMembers, { id: "joined without the leader" }),
    { phase: "start", steps: [startUnchangedStep(args, leader.name)] },
    planJoin(context, membersAndLeaver),
  ];
}

/** Waits for the quorum, and tests the unconfirmed members. Those in `rolling` are tested after their own restarts instead. */
function planChecks(
  context: RoundContext,
  immediate: readonly ImmediateRestart[],
  rolling: readonly ServerState[],
): Stage[] {
  const { args, liveMembers, membersAndLeaver } = context;
  const stages: Stage[] = [];
  if (mustAwaitQuorum(context, immediate.length + rolling.length))
    stages.push(planJoin(context, membersAndLeaver));
  if (args.metrics) {
    const started = listStates(immediate.filter(({ start }) => start !== "never"));
    stages.push({ phase: "start", steps: started.map(({ name }) => checkMetricsStep(args, name)) });
  }

  // An earlier run may have left a member unconfirmed, or the immediate restart has just done so.
  const newlyUnconfirmed = listStates(immediate.filter(needsConfirmation));
  const isUnconfirmed = (state: ServerState) => state.isUnconfirmed || newlyUnconfirmed.includes(state);
  const unconfirmed = liveMembers.filter((state) => isUnconfirmed(state) && !rolling.includes(state));
  const alreadyTried = listTriedBeforeStart(immediate);
  const untried = unconfirmed.filter((state) => !alreadyTried.includes(state));
  return [...stages, planLoginTrials(context, untried), ...planConfirmations(context, unconfirmed)];
}

function mustAwaitQuorum(
  { args, liveMembers, lateLeaver, leaveDown }: RoundContext,
  restartCount: number,
): boolean {
  if (lateLeaver) return true;
  // With `leaveDown`, a move is in charge of the servers' health, so the plan waits only if it changes a server itself.
  if (leaveDown) return restartCount > 0;
  return describeDrift(args, { servers: liveMembers }).length > 0;
}

function needsConfirmation({ start, keepsPreviousFiles }: ImmediateRestart): boolean {
  return start === "alone" || keepsPreviousFiles;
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
    planConfiguration(args, [state], { restorable: [state] }),
    planLoginTrials(context, [state]),
    { phase: "start", steps: planStarts(ensemble, [state]) },
    planJoin(context, peers, { id: `joined after ${state.name}`, via: state }),
    ...planConfirmations(context, [state]),
  ];
}

function listStates(restarts: readonly ImmediateRestart[]): ServerState[] {
  return restarts.map(({ state }) => state);
}

function listTriedBeforeStart(restarts: readonly ImmediateRestart[]): ServerState[] {
  return listStates(restarts.filter(({ triesLoginBeforeStart }) => triesLoginBeforeStart));
}
