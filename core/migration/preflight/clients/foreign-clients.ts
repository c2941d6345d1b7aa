/**
 * Refuses a move that would cut off *foreign* clients: those that belong to no declared consumer, so that nothing gives
 * them the new addresses. A server may also count more connections than its host shows among its sockets. Nobody knows
 * whose these *unlisted* connections are, so they are refused too.
 *
 * A move disconnects clients in three cases:
 * 1. A migration stops the source.
 * 2. A rollback stops the target.
 * 3. A rollback finds that somebody has started the source again, and has to stop it in order to replace its data.
 *
 * In the first two cases, the user can set `acceptForeignClients` to cut the clients off, and the problems here advise
 * that. In the third case the option has no effect, so the caller replaces their advice.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import type { ActiveSide } from "../../../engine/operation";
import { advise, appendAlternative, OR, setting, UP } from "../../../engine/remedy";
import { unobservedProblem } from "../../../engine/unknown-answers";
import {
  countConnectionsByClient,
  formatConnectionCount,
  type Completeness,
} from "../../../zookeeper/observation/clients";
import type { MigrationArgs } from "../../inputs/args";
import type { ClassifiedClients } from "./clients";

const ACCEPT_FOREIGN_CLIENTS = setting("acceptForeignClients", true);

type OtherClients = Pick<ClassifiedClients, "foreign" | "completeness">;

/** One case of the header. */
interface Shutdown {
  readonly stoppedSide: ActiveSide;
  readonly isRollback: boolean;
}

const MIGRATION_STOPS_SOURCE: Shutdown = { stoppedSide: "source", isRollback: false };
const ROLLBACK_STOPS_TARGET: Shutdown = { stoppedSide: "target", isRollback: true };
const ROLLBACK_REPLACES_SOURCE: Shutdown = { stoppedSide: "source", isRollback: true };

/**
 * Cases 1 and 2: checks the clients of the side that the move leaves, unless the user has accepted cutting them off.
 */
export function checkForeignClients(
  args: Pick<MigrationArgs, "acceptForeignClients">,
  others: OtherClients,
  stoppedSide: ActiveSide = "source",
): Problem[] {
  if (args.acceptForeignClients) return [];
  return reportClients(others, stoppedSide === "source" ? MIGRATION_STOPS_SOURCE : ROLLBACK_STOPS_TARGET);
}

/** Case 3: checks the clients of a source that serves although a rollback is about to replace its data. */
export function checkClientsOfReplacedSource(others: OtherClients): Problem[] {
  return reportClients(others, ROLLBACK_REPLACES_SOURCE);
}

/** Returns a problem for each foreign client, and for each server that may have more. */
function reportClients(clients: OtherClients, shutdown: Shutdown): Problem[] {
  const problems: Problem[] = [];
  for (const [client, count] of countConnectionsByClient(clients.foreign))
    problems.push(foreignClientProblem(client, count, shutdown));
  for (const [server, completeness] of clients.completeness)
    problems.push(...checkUnlistedConnections(server, completeness, shutdown));
  return problems;
}

/** @param completeness whether the host has listed all connections that the server counts */
function checkUnlistedConnections(server: string, completeness: Completeness, shutdown: Shutdown): Problem[] {
  switch (completeness.kind) {
    case "complete":
      return [];
    case "incomplete": {
      // This completes the message's "the check found …".
      const finding = `that it counts ${formatConnectionCount(completeness.count)} more than its host shows`;
      return [unlistedConnectionsProblem(server, shutdown.stoppedSide, finding)];
    }
    case "requestFailed":
      // The host is up, but has failed to list the connections. A rollback can do without one of the old hosts.
      if (shutdown === ROLLBACK_REPLACES_SOURCE) return [];
      return [offerCuttingOff(unobservedProblem(server, "its clients", completeness.failure))];
    case "unknown":
      // The server hangs, or its host is down. That must not block a rollback, for which it may be the very reason.
      if (shutdown.isRollback) return [];
      return [unlistedConnectionsProblem(server, shutdown.stoppedSide, completeness.reason)];
  }
}

/**
 * Extends the advice of a problem about clients that could not be listed: instead of repairing the host, the operator
 * may set `acceptForeignClients`.
 */
export function offerCuttingOff(problem: Problem): Problem {
  return appendAlternative(
    problem,
    advise`Or set ${ACCEPT_FOREIGN_CLIENTS} under options, to cut off whoever is there.`,
  );
}

const unlistedConnectionsProblem = defineProblem(
  "clients-unknown",
  (where: string, side: ActiveSide, finding: string) => ({
    where,
    message: `not all clients of the ${side} are known: the check found ${finding}.`,
    ...advise`Compare its answer to srvr with ss -tnp on that host, and try again. Restart a server that keeps counting a closed
    connection, as 3.4 can after an election. Or ${OR}set ${ACCEPT_FOREIGN_CLIENTS} and run ${UP}, to cut off whoever is there.`,
  }),
);

export const foreignClientProblem = defineProblem(
  "foreign-clients",
  (where: string, count: number, { stoppedSide: side, isRollback }: Shutdown) => {
    const firstAdvice = isRollback
      ? "Find out whose it is."
      : "With a live move and forwardClientPort, it keeps working through the old addresses; set strategy: live and forwardClientPort: true to see what prevents that. Or find out whose it is.";
    return {
      where,
      message:
        `this client has ${formatConnectionCount(count)} to the ${side}, and belongs to no consumer. ` +
        `The ${side} will be stopped.`,
      ...advise`${firstAdvice} Then add it to the consumers, so that the move gives it the new addresses. If it is a job that a consumer
      pauses, add its address to that consumer's writers.addresses; if it is a generic consumer's own process, set that
      consumer's runAs to its Unix user. Otherwise stop it, or ${OR}set ${ACCEPT_FOREIGN_CLIENTS} and run ${UP}, to cut it off.`,
    };
  },
);
