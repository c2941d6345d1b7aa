/**
 * Plans the move of a whole ensemble's data by snapshot and log, in either direction.
 *
 * 1. While the origin still serves, empty the destination, stage the origin's files, fold them into one snapshot and
 *    copy it to every server of the destination.
 * 2. Fence.
 * 3. Copy what was written since as one log that follows the snapshot. All servers get it before any of them starts,
 *    because two empty servers would form an ensemble without the third.
 * 4. Start and prove.
 *
 * So the length of the pause depends on the time since staging. It depends on the size of the tree only because the
 * servers have to load it.
 *
 * If the destination follows the origin live, it is started and proven before the fence, and gets all writes until
 * after it. Then no part of the pause grows. No client can connect to the destination before the switch.
 *
 * The rollback is the same plan with the sides swapped. It works from files and needs no quorum on the origin.
 *
 * Pure: facts come from `observe.ts`, steps are run by `engine/execute.ts`.
 */
import { moveTo } from "../../engine/operation";
import type { Plan, Stage, Step } from "../../engine/step";
import { closePortStep, holdClientsStep } from "../live/close-port";
import { followStep, stillFollowsStep } from "../live/follow-step";
import { keepSessionsStep } from "../live/kept-sessions";
import { openPortStep, releaseClientsStep } from "../live/open-port";
import { redirectStep } from "../live/redirect";
import { cutoverStep } from "../live/cutover";
import { tellClientsStep } from "../live/tell-clients";
import { joinedStep } from "../service/joined";
import { sessionIdsOnUndoSteps, sessionIdsSteps } from "../service/session-ids";
import { startStep } from "../service/start";
import { fenceStep, stopStep } from "../service/stop";
import { formatServers, type Server, type Side } from "../side";
import { cleanStagingStep } from "./clean-staging";
import { expectedTreeStep } from "./expected-tree";
import { compactStep } from "./compact";
import { distributeStep } from "./distribute";
import type { MoveArgs, MoveFacts, ReachableHosts } from "./move";
import { follows } from "./move";
import { noWritesStep } from "./no-writes";
import { noWritesSinceStep } from "./no-writes-since";
import { verifyTreeStep } from "./verify-tree";
import { backUpDataStep } from "./back-up-data";
import { stageStep } from "./stage";
import { stillLeadsStep } from "./still-leads";
import { tail, tailStep } from "./tail";
import { undoGuardStep } from "./undo-guard";

export function planMove(desired: MoveArgs, facts: MoveFacts): Plan {
  const { origin, destination } = desired;
  const targets = facts.reachableDestination;
  const stop = (server: Server): Step =>
    stopStep(destination, server, {
      ...stopping("its data is replaced"),
      servesOthers: servesOthers(desired, facts, server),
    });
  const since = (server: Server) => (runs(facts, server) ? facts.destinationUnchangedSince : undefined);
  const stages: Stage[] = [
    { phase: "prepare", steps: targets.map(stop) },
    { phase: "prepare", steps: targets.map((server) => backUpDataStep(desired, server, since(server))) },
    { phase: "prepare", steps: [stageStep(desired, facts)] },
    { phase: "fold", steps: [compactStep(desired, facts)] },
    { phase: "fold", steps: [distributeStep(desired, facts)] },
    ...(follows(desired) ? liveStages(desired, facts) : tailStages(desired, facts)),
  ];
  return {
    title: `move ${formatServers(origin)} to ${formatServers(destination)}`,
    operation: moveTo(desired.route.to),
    route: desired.route,
    stages: stages.filter((stage) => stage.steps.length > 0),
  };
}

/** Whether a server of the destination runs for other clients. Then an undo leaves it running. */
function servesOthers({ route }: MoveArgs, hosts: ReachableHosts, server: Server): boolean {
  return route.toServesOthers && (runs(hosts, server) ?? true);
}

/** Undefined for a plan that is only shown. */
function runs({ runningDestination }: ReachableHosts, server: Server): boolean | undefined {
  return runningDestination?.some(({ name }) => name === server.name);
}

/** Fence, copy the rest, start. */
function tailStages(desired: MoveArgs, facts: MoveFacts): Stage[] {
  const fence: Stage[] = desired.route.fromKeepsServing
    ? [{ phase: "fence", steps: [noWritesStep(desired, facts)] }]
    : [
        { phase: "fence", steps: facts.fromLeads ? [stillLeadsStep(desired, facts)] : [] },
        ...stopStages(desired, facts),
      ];
  return [
    ...desired.consumerFence,
    ...fence,
    { phase: "copy", steps: [tailStep(desired, facts)] },
    ...startStages(desired, facts),
    { phase: "start", steps: desired.route.fromKeepsServing ? [noWritesSinceStep(desired, facts)] : [] },
    { phase: "clean up", steps: [cleanStagingStep(facts)] },
  ];
}

/** Start, follow, fence, switch. */
function liveStages(desired: MoveArgs, facts: MoveFacts): Stage[] {
  const { origin, destination, route, redirections: redirection = [] } = desired;
  if (route.fromKeepsServing)
    throw new Error("a live move that leaves its origin running should have been refused");
  const othersReconnect = desired.consumersAt !== undefined;
  // Consumers that switch by themselves have nowhere to go until the destination is open.
  const held = othersReconnect || redirection.length > 0 ? facts.reachableOrigin : [];
  return [
    ...followStages(desired, facts),
    ...desired.consumerFence,
    { phase: "fence", steps: [stillLeadsStep(desired, facts), stillFollowsStep(desired, facts)] },
    // Clients that are held have no server, so this runs only after all checks.
    {
      phase: "fence",
      steps: [
        ...(othersReconnect ? [keepSessionsStep(desired, facts, "before it stops")] : []),
        ...held.map((server) => holdClientsStep(origin, server)),
      ],
    },
    ...stopStages(desired, facts),
    { phase: "switch", steps: [cutoverStep(desired, facts)] },
    // These stages come last, because nothing may fail any more once other clients write there.
    {
      phase: "switch",
      steps: [
        ...facts.reachableDestination.map((server) => openPortStep(desired, server)),
        // With other clients, this stage is the point of no return.
        ...(othersReconnect ? [] : [undoGuardStep(desired, facts)]),
      ],
    },
    {
      phase: "switch",
      steps: redirection.flatMap(({ hosts }) =>
        hosts.map((host) => redirectStep(host, { origin, destination })),
      ),
    },
    { phase: "switch", steps: held.map((server) => releaseClientsStep(origin, server)) },
    {
      phase: "switch",
      steps: [
        ...held.map((server) => tellClientsStep(origin, server)),
        ...redirection.flatMap(({ settle }) => settle),
      ],
    },
  ];
}

function followStages(desired: MoveArgs, facts: MoveFacts): Stage[] {
  const { destination } = desired;
  return [
    {
      phase: "prepare",
      steps: facts.reachableDestination.map((server) => closePortStep(destination, server)),
    },
    ...startStages(desired, facts),
    {
      phase: "follow",
      steps: [
        // Much data takes its time to delete, so this is not left for the pause.
        cleanStagingStep(facts),
        ...(desired.consumersAt ? [keepSessionsStep(desired, facts, "before it follows")] : []),
      ],
    },
    { phase: "follow", steps: [followStep(desired, facts)] },
  ];
}

function startStages(desired: MoveArgs, facts: MoveFacts): Stage[] {
  const { destination } = desired;
  const targets = facts.reachableDestination;
  return [
    {
      phase: "start",
      steps: [
        ...targets.map((server) => startStep(destination, server, { follows: follows(desired) })),
        expectedTreeStep(desired, facts),
        // Servers that do not follow are open as soon as they start.
        ...(follows(desired) ? [] : [undoGuardStep(desired, facts)]),
      ],
    },
    ...joinStages({ ...destination, servers: targets }, follows(desired)),
    { phase: "start", steps: [verifyTreeStep(desired, facts)] },
  ];
}

/** @param started the side, with only those servers that were started */
function joinStages(started: Side, isFollowing?: boolean): Stage[] {
  return [
    { phase: "start", steps: [joinedStep(started, started.servers[0] as Server, 120_000)] },
    { phase: "start", steps: sessionIdsSteps(started, isFollowing) },
  ];
}

/** Lets the destination continue with its own files. Everything written on the origin is lost. */
export function planOwnFiles(desired: MoveArgs, hosts: ReachableHosts): Plan {
  const { origin, destination } = desired;
  const { reachableOrigin, reachableDestination } = hosts;
  const start = (server: Server) =>
    startStep(destination, server, { ownFiles: true, servesOthers: servesOthers(desired, hosts, server) });
  const stages: Stage[] = [
    ...desired.consumerFence,
    {
      phase: "fence",
      steps: reachableOrigin.map((server) => fenceStep(origin, server)),
    },
    { phase: "start", steps: reachableDestination.map(start) },
    ...joinStages({ ...destination, servers: reachableDestination }),
  ];
  return {
    title: `let ${formatServers(destination)} continue with their own files; what ${formatServers(origin)} took is lost`,
    operation: moveTo(desired.route.to),
    route: desired.route,
    stages: stages.filter((stage) => stage.steps.length > 0),
  };
}

function stopStages(desired: MoveArgs, facts: MoveFacts): Stage[] {
  const { origin } = desired;
  const others = facts.reachableOrigin.filter((server) => server.name !== facts.from.name);
  // Clients that keep their sessions are waiting, so we stop the servers at once.
  const stop = (server: Server, note: string) =>
    fenceStep(origin, server, { ...stopping(note), kill: follows(desired) });
  return [
    { phase: "fence", steps: sessionIdsOnUndoSteps(origin) },
    { phase: "fence", steps: others.map((server) => stop(server, "follower")) },
    { phase: "fence", steps: [stop(facts.from, facts.fromIs)] },
  ];
}

/** Once the tail is copied, we need nothing more from a stopped server. */
function stopping(note: string) {
  return { note, mayBeLostAfter: tail.id };
}
