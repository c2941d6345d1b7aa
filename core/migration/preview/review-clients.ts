/**
 * Says for a review who is connected to the ensemble that a move leaves, and what will happen to them. Pure.
 *
 * - A *consumer* is declared in the arguments, and the migration repoints it. Only its hosts are named.
 * - Every *other client* gets a line with its fate. `ClassifiedClients` has their connections in `foreign`.
 * - A server may have *unlisted* connections, whose clients we could not identify. They count as other clients, and get one
 *   line for each such server.
 */
import { movesWholeEnsemble, type Route } from "../../engine/route";
import { countConnectionsByClient } from "../../zookeeper/observation/clients";
import type { MigrationArgs } from "../inputs/args";
import type { ClassifiedClients } from "../preflight/clients/clients";
import type { MigrationFacts } from "../preflight/facts";
import type { PlannedMigration } from "../preflight/warnings";

export interface ClientsBrief {
  /** Hosts of consumers that are connected. */
  readonly consumerHosts: readonly string[];
  /** A line for each other client. */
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

/** The checks have passed by now, so this says what will happen to each client, and never whether that is allowed. */
export function formatOtherClients(
  { clients }: Pick<MigrationFacts, "clients">,
  args: MigrationArgs,
  route: Route,
): string[] {
  const fate = describeFate(args, route);
  const cutsClientsOff = movesWholeEnsemble(route) && !route.forwards;
  const fateOfUnlisted = cutsClientsOff
    ? "unknown, because they could not be listed; any there will be cut off"
    : fate;
  // Unlisted clients come first, because the terminal shows only the first lines.
  return [
    ...nameUnlistedClients(clients).map((name) => `${name}: ${fateOfUnlisted}`),
    ...nameOtherClients(clients).map((name) => `${name}: ${fate}`),
  ];
}

function describeFate({ acceptForeignClients }: MigrationArgs, route: Route): string {
  if (!movesWholeEnsemble(route)) return "stays on the source";
  if (route.forwards)
    return `is forwarded, and keeps its session; repoint it before ${route.to === "target" ? "finalized" : "destroy"}`;
  const consent = acceptForeignClients ? ", as accepted" : "";
  const exception = route.strategy === "live" ? ", unless it knows both ensembles" : "";
  return `NOT a consumer: will be cut off${consent}${exception}`;
}

/** Returns one placeholder for each server that has unlisted connections, or may have. */
function nameUnlistedClients({ completeness }: ClassifiedClients): string[] {
  const placeholders: string[] = [];
  for (const [server, { kind }] of completeness) {
    if (kind !== "complete") placeholders.push(`whoever else uses ${server}`);
  }
  return placeholders;
}

function nameOtherClients({ foreign }: ClassifiedClients): string[] {
  return [...countConnectionsByClient(foreign).keys()].sort();
}

/** Describes the clients of the target, whose writes a rollback pauses. */
export function reviewRollbackClients(
  clients: ClassifiedClients,
  args: MigrationArgs,
  route: Route,
): ClientsBrief {
  const otherClients = formatOtherClients({ clients }, args, route);
  // Clients that the old hosts forward still have the source's addresses, at which the source will serve them again.
  if (hasForwardedOtherClients(clients))
    otherClients.push("those that use the old addresses: reconnect there");
  return { consumerHosts: clients.consumerHosts, otherClients };
}

/** Whether a client that is no consumer reaches the target through the forwarding on the old hosts. */
function hasForwardedOtherClients(clients: ClassifiedClients): boolean {
  const { listed: allConnections, direct: directConnections, ofConsumers: consumerConnections } = clients;
  const forwardedConnections = allConnections.filter((connection) => !directConnections.includes(connection));
  // `consumerConnections` has copies of the connections, so they are recognized by their peer.
  const consumerPeers = consumerConnections.map(({ peer }) => peer);
  return forwardedConnections.some(({ peer }) => !consumerPeers.includes(peer));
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
