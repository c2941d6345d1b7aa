/**
 * Words what a planned move does to ZooKeeper's clients: who is connected, what becomes of each, how often they are disconnected, and
 * whether their sessions survive. The checks have passed by now, so this never says whether that is allowed.
 */
import type { Run } from "../../engine/journal";
import { movesWholeEnsemble, type ActiveSide, type Route } from "../../engine/operation";
import type { Plan } from "../../engine/step";
import type { Row } from "../../report/rows";
import { countConnectionsByClient } from "../../zookeeper/observation/clients";
import { keepSessions } from "../../zookeeper/steps/cutover/keep-sessions";
import { resumeFollowerExpiry } from "../../zookeeper/steps/cutover/resume-expiry";
import { restartFollower } from "../../zookeeper/steps/rehearsal/rehearsal";
import { findTtlRestartTask } from "../declared-consumers";
import type { MigrationArgs } from "../inputs/args";
import type { ClassifiedClients } from "../preflight/clients/clients";
import type { MigrationFacts } from "../preflight/facts";
import type { PlannedMigration } from "../preflight/warnings";
import { listConsumersWithServersStopped, MOVE_STATES, readMoveState } from "../state/state-table";

export interface ClientsBrief {
  /** Hosts of consumers that are connected. */
  readonly consumerHosts: readonly string[];
  /** A line for each client that is no consumer, and for each server that has connections which could not be listed. */
  readonly otherClients: readonly string[];
}

/**
 * Returns a line for each connected host of a consumer, and for each other client.
 *
 * A consumer's single connections are not listed. Its writer jobs connect and disconnect all the time, and the review must
 * not change before `up` runs it.
 */
export function formatClients(facts: MigrationFacts, args: MigrationArgs, route: Route): string[] {
  const consumerHosts = facts.clients.consumerHosts.map((host) => `${host}: consumer`);
  return [...consumerHosts, ...formatOtherClients(facts, args, route)];
}

export function formatOtherClients(
  { clients }: Pick<MigrationFacts, "clients">,
  args: MigrationArgs,
  route: Route,
): string[] {
  const fate = describeFate(args, route);
  const cutsClientsOff = movesWholeEnsemble(route) && !route.forwards;
  const fateOfUnlisted = cutsClientsOff ? "these clients could not be listed, and will be cut off" : fate;
  // Unlisted clients come first, because the terminal shows only the first lines.
  return [
    ...nameUnlistedClients(clients).map((name) => `${name}: ${fateOfUnlisted}`),
    ...nameOtherClients(clients).map((name) => `${name}: ${fate}`),
  ];
}

/** Describes the clients of the target, whose writes a rollback pauses. */
export function reviewRollbackClients(
  clients: ClassifiedClients,
  args: MigrationArgs,
  route: Route,
): ClientsBrief {
  const otherClients = formatOtherClients({ clients }, args, route);
  const forwarded = clients.listed.filter((connection) => !clients.direct.includes(connection));
  // `ofConsumers` has copies of the connections, so they are recognized by their peer.
  const consumerPeers = clients.ofConsumers.map(({ peer }) => peer);
  // Clients that the old hosts forward still have the source's addresses, at which the source will serve them again.
  if (forwarded.some(({ peer }) => !consumerPeers.includes(peer)))
    otherClients.push("those that use the old addresses: reconnect there");
  return { consumerHosts: clients.consumerHosts, otherClients };
}

/** Lists what the operator has to do after a move of the whole ensemble, because no step does it. */
export function listManualTasks(facts: PlannedMigration): string[] {
  const { route, target } = facts;
  if (!movesWholeEnsemble(route)) return [];
  const clients = [...nameUnlistedClients(facts.clients), ...nameOtherClients(facts.clients)].join(", ");
  const deadline = route.forwards
    ? "after the move and before you finalize"
    : "after the move, which cuts them off";
  const tasks: string[] = [];
  if (clients !== "")
    tasks.push(`give the addresses ${target.connectString} to the other clients ${deadline}: ${clients}`);
  tasks.push("finalize once you no longer need the rollback, and only then switch off the old hosts");
  return tasks;
}

export const NO_CLIENTS_TEXT = "none are connected";

/** By the side that has the data: whose addresses are forwarded, what ends that in due course, and what ends it early. */
const FORWARDING = {
  target: { hosts: "old", end: "finalized", earlyEnd: "a rollback" },
  source: { hosts: "new", end: "destroy", earlyEnd: "the next migration" },
};

export function describeForwarding(to: ActiveSide): string {
  const { hosts, end, earlyEnd } = FORWARDING[to];
  return `the ${hosts} hosts forward their client port until ${end} or ${earlyEnd}`;
}

/** A live move keeps the sessions, so it does not cut off a client that has the addresses of both ensembles. */
export function describeCutOffException({ strategy }: Route, subject: "it knows" | "they know"): string {
  return strategy === "live" ? `, unless ${subject} both ensembles` : "";
}

function describeFate({ acceptForeignClients }: MigrationArgs, route: Route): string {
  if (!movesWholeEnsemble(route)) return "stays on the source";
  if (route.forwards)
    return `is forwarded, and keeps its session; repoint it before ${FORWARDING[route.to].end}`;
  const consent = acceptForeignClients ? ", as accepted" : "";
  return `NOT a consumer: will be cut off${consent}${describeCutOffException(route, "it knows")}`;
}

/** Returns one placeholder for each server that has unlisted connections, or may have. */
function nameUnlistedClients({ completeness }: ClassifiedClients): string[] {
  return [...completeness]
    .filter(([, { kind }]) => kind !== "complete")
    .map(([server]) => `whoever else uses ${server}`);
}

function nameOtherClients({ foreign }: ClassifiedClients): string[] {
  return [...countConnectionsByClient(foreign).keys()].sort();
}

export const SESSIONS_KEPT: Row = ["Sessions", "are kept"];

export const SESSIONS_AFTER_FINALIZING: Row = [
  "Sessions",
  "are kept, except those of clients that need the old addresses to reach the target",
];

export const SESSIONS_AFTER_REPOINTING: Row = [
  "Sessions",
  "of the consumer end as it is repointed; other clients keep theirs",
];

const AT_TTL_RESTART = "when the leader restarts for TTL znodes, which postponeTtlRestart puts off";

/**
 * Counts what ZooKeeper does to its clients, as in `each client once; elected leaders step down; sessions are kept`. A consumer's own
 * restart or reload is in that consumer's row. A move of the whole ensemble can disconnect a client at three moments:
 * 1. The rehearsal restarts one follower of the source.
 * 2. The cutover disconnects every client. Their sessions survive only if the plan has the step `keepSessions`.
 * 3. A live move suspends the expiry of TTL znodes on the destination. To end that, the new leader is restarted afterwards.
 */
export function formatDisconnectionRow(
  args: MigrationArgs,
  plan: Plan,
  { rehearses }: { readonly rehearses: boolean },
): Row {
  const { route } = plan;
  if (!route || !movesWholeEnsemble(route))
    return ["Disconnects", "only the consumers, whose sessions end; other clients keep theirs"];

  const frequency = restartsLeaderForTtl(args, plan)
    ? `twice: at the cutover, and ${AT_TTL_RESTART}`
    : "once";
  const counts = [`each client ${frequency}`];
  if (rehearses) counts.push("plus once if a rollback test restarts its server");
  const disconnections = `${counts.join(", ")}; elected leaders step down`;

  // A session is of use only to a client that finds the destination, which all clients do if the old addresses are forwarded.
  if (keepSessions.isIn(plan) && route.forwards) {
    const stopped = listConsumersWithServersStopped(plan);
    const exceptions = stopped.length > 0 ? `, except those of ${stopped.join(", ")}` : "";
    return ["Disconnects", `${disconnections}; sessions are kept${exceptions}`];
  }
  const ending = keepSessions.isIn(plan)
    ? "sessions end, except those of other clients that know both ensembles"
    : "all sessions end";
  // The sessions come first, because Pulumi's confirmation prompt may have room for only the beginning of the row.
  return ["Disconnects", `${ending}; ${disconnections}`];
}

/** For an interrupted move that `up` would resume. Leaves out what the run has already done to the clients. */
export function formatResumptionRow(args: MigrationArgs, run: Run): Row {
  if (readMoveState(run) !== "committed") {
    const rehearses = restartFollower.isIn(run.plan) && !restartFollower.findResult(run);
    return formatDisconnectionRow(args, run.plan, { rehearses });
  }
  const who = restartsLeaderForTtl(args, run.plan) ? `each client ${AT_TTL_RESTART}` : "no client again";
  return ["Disconnects", `${who}; the cutover is over, and the sessions that it has kept stay`];
}

/** @param options.usesOlderData whether the undo restarts the servers on older data */
export function formatUndoRow(run: Run, { usesOlderData }: { readonly usesOlderData: boolean }): Row {
  if (usesOlderData) return ["Sessions", "all end"];
  // Only a move that has left the source serving can be undone once it has finished.
  if (run.outcome === "done") return ["Sessions", "are kept on the source, which has never stopped"];
  if (MOVE_STATES[readMoveState(run)].writes === "continue") return SESSIONS_KEPT;
  return ["Sessions", "are kept, unless they have timed out in the pause"];
}

/** A plan that lets the followers expire TTL znodes again leaves only the leader to do, unless the arguments leave that to the operator. */
function restartsLeaderForTtl(args: MigrationArgs, plan: Plan): boolean {
  return resumeFollowerExpiry.isIn(plan) && findTtlRestartTask(args) === undefined;
}
