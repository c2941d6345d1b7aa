/**
 * Plans the move of a whole ensemble's data by snapshot and log, in either direction.
 *
 * 1. While `from` still serves, back up the data of `to`, stage the donor's files, compact them into one snapshot and
 *    distribute it to every server of `to`.
 * 2. Fence.
 * 3. Copy what was written since as one log that follows the snapshot. All servers get it before any of them starts,
 *    because two empty servers would form an ensemble without the third.
 * 4. Start and verify.
 *
 * So the length of the pause depends on the time since staging. It depends on the size of the tree only because the
 * servers have to load it.
 *
 * If `to` follows live, it is started and verified before the fence, and gets all writes until
 * after it. Then no part of the pause grows. No client can connect to it before the cutover.
 *
 * The rollback is the same plan with the sides swapped. It works from files and needs no quorum on the target.
 *
 * Pure: facts come from `observe.ts`, steps are run by `engine/execute.ts`.
 */
import { moveTo } from "../../engine/operation";
import { BEST_EFFORT, type Plan, type Stage, type StageQuorum, type Step } from "../../engine/step";
import { type Ensemble, type Server, formatServers, namesIn } from "../../zookeeper/server/ensemble";
import { closePortStep, holdClientsStep } from "../../zookeeper/steps/fence/close-port";
import { cutoverStep } from "../../zookeeper/steps/cutover/cutover";
import { followStep, stillFollowsStep } from "../../zookeeper/steps/cutover/follow-step";
import { keepSessionsStep } from "../../zookeeper/steps/cutover/kept-sessions";
import { openPortStep, releaseClientsStep } from "../../zookeeper/steps/cutover/open-port";
import { tellClientsStep } from "../../zookeeper/steps/cutover/tell-clients";
import { handOverSessionsStep, restoreTimeoutsStep } from "../../zookeeper/steps/cutover/timeout-steps";
import { joinedStep, planJoins } from "../../zookeeper/steps/service/joined";
import { orderMembers, type MemberData } from "../../zookeeper/server/member-data";
import { sessionIdsOnUndoSteps, sessionIdsSteps } from "../../zookeeper/steps/service/session-ids";
import { startStep } from "../../zookeeper/steps/service/start";
import { findPrematureVoters, JOIN_TIMEOUT_MS } from "../../zookeeper/server/start-order";
import { fenceStep, stopStep } from "../../zookeeper/steps/service/stop";
import { backUpDataStep } from "../../zookeeper/steps/undo/back-up-data";
import { cleanStagingStep } from "../../zookeeper/steps/seed/clean-staging";
import { compactStep } from "../../zookeeper/steps/seed/compact";
import { dataGuardStep } from "../../zookeeper/steps/undo/data-guard";
import { distributeStep } from "../../zookeeper/steps/seed/distribute";
import { expectedTreeStep } from "../../zookeeper/steps/verify/expected-tree";
import {
  type MoveArgs,
  type MoveFacts,
  type ReachableHosts,
  follows,
} from "../../zookeeper/steps/definition/move";
import { noWritesStep } from "../../zookeeper/steps/fence/no-writes";
import { noWritesSinceStep } from "../../zookeeper/steps/tail/no-writes-since";
import { stageStep } from "../../zookeeper/steps/seed/stage";
import { stillLeadsStep } from "../../zookeeper/steps/fence/still-leads";
import { tail, tailStep } from "../../zookeeper/steps/tail/tail";
import { undoGuardStep } from "../../zookeeper/steps/undo/undo-guard";
import { verifyTreeStep } from "../../zookeeper/steps/verify/verify-tree";
import {
  forwardStep,
  keepForwardingStep,
  stopForwardingStep,
  tryForwardingStep,
} from "../../zookeeper/steps/forwarding/steps";

export function planMove(move: MoveArgs, facts: MoveFacts): Plan {
  const { from, to } = move;
  const { servers } = to.only(facts.reachableTo);
  const stop = (server: Server) =>
    stopStep(to, server, {
      note: "its data is replaced",
      ...MAY_BE_LOST,
      servesOthers: servesOthers(move, facts, server),
    });
  const since = (server: Server) => (runs(facts, server) ? facts.toUnchangedSince : undefined);
  return planOf(move, `move ${formatServers(from)} to ${formatServers(to)}`, [
    { phase: "prepare", steps: servers.map(stop) },
    { phase: "prepare", steps: move.route.forwards ? [tryForwardingStep(move)] : [] },
    { phase: "prepare", steps: servers.map((server) => backUpDataStep(move, server, since(server))) },
    { phase: "prepare", steps: [stageStep(move, facts)] },
    { phase: "fold", steps: [compactStep(move, facts)] },
    { phase: "fold", steps: [distributeStep(move, facts)] },
    ...(follows(move) ? liveStages(move, facts) : tailStages(move, facts)),
  ]);
}

function planOf({ route }: MoveArgs, title: string, stages: readonly Stage[]): Plan {
  return {
    title,
    operation: moveTo(route.to),
    route,
    stages: stages.filter(({ steps }) => steps.length > 0),
  };
}

/** Once the tail is copied, we need nothing more from a stopped server. */
const MAY_BE_LOST = { mayBeLostAfter: tail.id };

/** Whether a server of `to` runs for other clients. Then an undo leaves it running. */
function servesOthers({ route }: MoveArgs, hosts: ReachableHosts, server: Server): boolean {
  return route.toServesOthers && (runs(hosts, server) ?? true);
}

/** Undefined for an offline plan. */
function runs({ runningTo }: ReachableHosts, server: Server): boolean | undefined {
  return runningTo?.includes(server.name);
}

/** Fence, copy the rest, start. */
function tailStages(move: MoveArgs, facts: MoveFacts): Stage[] {
  const { fromKeepsServing } = move.route;
  const fence: Stage[] = fromKeepsServing
    ? [{ phase: "fence", steps: [noWritesStep(move, facts)] }]
    : [
        {
          phase: "fence",
          steps: [...(facts.donorLeads ? [stillLeadsStep(move, facts)] : []), dataGuardStep(move, facts)],
        },
        ...stopStages(move, facts),
      ];
  return [
    ...move.consumerFence,
    ...fence,
    { phase: "copy", steps: [tailStep(move, facts)] },
    ...startStages(move, facts),
    { phase: "start", steps: fromKeepsServing ? [noWritesSinceStep(move, facts)] : [] },
    { phase: "start", steps: stopForwardingSteps(move, facts), quorum: requireQuorum(move.to, facts) },
    { phase: "clean up", steps: [cleanStagingStep(move, facts)], quorum: BEST_EFFORT },
    ...fenceUnreachableStages(move, facts),
  ];
}

/** Start, follow, fence, cutover. */
function liveStages(move: MoveArgs, facts: MoveFacts): Stage[] {
  const { from, to, route } = move;
  if (route.fromKeepsServing)
    throw new Error("a live move from an ensemble that keeps serving should have been refused");
  const othersReconnect = move.consumersAt !== undefined;
  const held = othersReconnect ? from.only(facts.reachableFrom).servers : [];
  const forwarding = route.forwards ? held : [];
  return [
    ...followStages(move, facts),
    ...move.consumerFence,
    {
      phase: "fence",
      steps: [stillLeadsStep(move, facts), stillFollowsStep(move, facts), dataGuardStep(move, facts)],
    },
    // Clients that are held have no server, so this runs only after all checks.
    {
      phase: "fence",
      steps: [
        ...(othersReconnect ? [keepSessionsStep(move, facts, "before it stops")] : []),
        ...held.map(holdClientsStep),
      ],
    },
    ...stopStages(move, facts),
    { phase: "switch", steps: [cutoverStep(move, facts)] },
    // These stages come last, because nothing may fail any more once other clients write there.
    {
      phase: "switch",
      steps: [
        ...to.only(facts.reachableTo).servers.map((server) => openPortStep(move, server)),
        ...stopForwardingSteps(move, facts),
        // With other clients, this stage is the point of no return.
        ...(othersReconnect ? [] : [undoGuardStep(move, facts)]),
      ],
      quorum: requireQuorum(to, facts),
    },
    // Clients skip an old host that does not forward or answer, and try their next address.
    { phase: "switch", steps: forwarding.map((server) => forwardStep(move, server)), quorum: BEST_EFFORT },
    { phase: "switch", steps: held.map(releaseClientsStep), quorum: BEST_EFFORT },
    { phase: "switch", steps: held.map(tellClientsStep), quorum: BEST_EFFORT },
    // Without a quorum, because this step acts on the relay of this process and so cannot be deferred.
    { phase: "clean up", steps: othersReconnect ? [handOverSessionsStep(move)] : [] },
    { phase: "clean up", steps: forwarding.map(keepForwardingStep), quorum: BEST_EFFORT },
    ...fenceUnreachableStages(move, facts),
  ];
}

/** A majority of the destination's voters. Servers that were unreachable during planning have no steps, and no vote. */
function requireQuorum(to: Ensemble, { reachableTo }: ReachableHosts): StageQuorum {
  return { hosts: namesIn(to.only(reachableTo).voters), needs: to.quorum };
}

/**
 * A rollback is planned without unreachable servers of the abandoned ensemble. Trying them after the pause either
 * disables them or records that as deferred work, so that they are not left running when their hosts return. An
 * earlier run may also have left a firewall rule there.
 */
function fenceUnreachableStages({ from, route }: MoveArgs, { reachableFrom }: ReachableHosts): Stage[] {
  if (route.fromKeepsServing) return [];
  const unreachable = from.servers.filter(({ name }) => !reachableFrom.includes(name));
  return [
    unreachable.map((server) => fenceStep(from, server, { note: "no answer" })),
    unreachable.map(releaseClientsStep),
  ].map((steps) => ({ phase: "clean up", steps, quorum: BEST_EFFORT }));
}

/** An earlier move may have left the hosts of `to` forwarding. The rest is removed once nobody waits. */
function stopForwardingSteps({ to }: MoveArgs, { reachableTo }: ReachableHosts): Step[] {
  return to.mayForward ? to.only(reachableTo).servers.map(stopForwardingStep) : [];
}

function followStages(move: MoveArgs, facts: MoveFacts): Stage[] {
  return [
    { phase: "prepare", steps: move.to.only(facts.reachableTo).servers.map(closePortStep) },
    ...startStages(move, facts),
    {
      phase: "follow",
      steps: [
        // Much data takes its time to delete, so this is not left for the pause.
        cleanStagingStep(move, facts),
        ...(move.consumersAt ? [keepSessionsStep(move, facts, "before it follows")] : []),
      ],
    },
    { phase: "follow", steps: [followStep(move, facts)] },
    { phase: "follow", steps: move.consumersAt ? [keepSessionsStep(move, facts, "before the pause")] : [] },
    { phase: "follow", steps: move.consumersAt ? [restoreTimeoutsStep(move)] : [] },
  ];
}

function startStages(move: MoveArgs, facts: MoveFacts): Stage[] {
  const started = move.to.only(facts.reachableTo);
  return [
    {
      phase: "start",
      steps: [
        ...started.servers.map((server) => startStep(move.to, server, { follows: follows(move) })),
        expectedTreeStep(move, facts),
        // Servers that do not follow are open as soon as they start.
        ...(follows(move) ? [] : [undoGuardStep(move, facts)]),
      ],
    },
    ...joinStages(started, follows(move)),
    { phase: "start", steps: [verifyTreeStep(move, facts)] },
  ];
}

/** @param started only those servers that were started */
function joinStages(started: Ensemble, isFollowing?: boolean): Stage[] {
  return [
    { phase: "start", steps: [joinedStep(started, started.servers[0] as Server, JOIN_TIMEOUT_MS)] },
    { phase: "start", steps: sessionIdsSteps(started, isFollowing) },
  ];
}

/**
 * Lets `to` continue with its own files. Everything written on `from` is lost.
 * @param members the data of each reachable server of `to`
 */
export function planOwnFiles(move: MoveArgs, hosts: ReachableHosts, members: readonly MemberData[]): Plan {
  const { from, to } = move;
  const started = to.only(hosts.reachableTo);
  const order = orderMembers(members);
  const start = (name: string, how: { readonly ownFiles: true } | { readonly withoutData: true }) =>
    startStep(to, { name }, { ...how, servesOthers: servesOthers(move, hosts, to.server(name)) });
  return planOf(
    move,
    `let ${formatServers(to)} continue with their own files; what ${formatServers(from)} took is lost`,
    [
      ...move.consumerFence,
      {
        phase: "fence",
        steps: from.only(hosts.reachableFrom).servers.map((server) => fenceStep(from, server)),
      },
      {
        phase: "start",
        steps: findPrematureVoters(order).map((member) => stopStep(to, member, { note: "no quorum" })),
      },
      { phase: "start", steps: order.first.map(({ name }) => start(name, { ownFiles: true })) },
      ...planJoins(to, order, {
        planStart: (name) => [{ phase: "start", steps: [start(name, { withoutData: true })] }],
        timeoutMs: JOIN_TIMEOUT_MS,
      }),
      ...joinStages(started),
      { phase: "start", steps: stopForwardingSteps(move, hosts), quorum: requireQuorum(to, hosts) },
      ...fenceUnreachableStages(move, hosts),
    ],
  );
}

function stopStages(move: MoveArgs, { donor, donorIs, reachableFrom }: MoveFacts): Stage[] {
  const { from } = move;
  // Clients that keep their sessions are waiting, so we stop the servers at once.
  const stop = (name: string, note: string) =>
    fenceStep(from, from.server(name), { note, ...MAY_BE_LOST, kill: follows(move) });
  return [
    { phase: "fence", steps: sessionIdsOnUndoSteps(from) },
    {
      phase: "fence",
      steps: reachableFrom.filter((name) => name !== donor).map((name) => stop(name, "follower")),
    },
    { phase: "fence", steps: [stop(donor, donorIs)] },
  ];
}
