/**
 * Refuses a move that would cut off *foreign* clients: those that belong to no declared consumer (`clients.ts`), so
 * that nothing gives them the new addresses. It is also refused if there are *unlisted* connections, which a server
 * counts but its host does not show, because these may be foreign too.
 *
 * | move      | side   | its clients are disconnected because | `acceptForeignClients` overrides the refusal |
 * | --------- | ------ | ------------------------------------ | -------------------------------------------- |
 * | migration | source | the source is stopped                | yes ({@link checkForeignClients})            |
 * | rollback  | target | the target is stopped                | yes ({@link checkForeignClients})            |
 * | rollback  | source | its data is replaced, if it serves   | no ({@link reportForeignClients})            |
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

/** A row of the table above. */
interface DisconnectingMove {
  readonly isRollback: boolean;
  readonly side: ActiveSide;
}

/** Checks the clients of the side that a move stops, unless the user has accepted cutting them off. */
export function checkForeignClients(
  args: Pick<MigrationArgs, "acceptForeignClients">,
  others: OtherClients,
  stoppedSide: ActiveSide = "source",
): Problem[] {
  if (args.acceptForeignClients) return [];
  // Only a rollback stops the target.
  return reportForeignClients(others, { side: stoppedSide, isRollback: stoppedSide === "target" });
}

/**
 * Returns a problem for each foreign client, and for each server that may have more, regardless of
 * `acceptForeignClients`.
 */
export function reportForeignClients(clients: OtherClients, move: DisconnectingMove): Problem[] {
  const problems: Problem[] = [];
  for (const [client, count] of countConnectionsByClient(clients.foreign))
    problems.push(foreignClientProblem(client, count, move));
  for (const [server, completeness] of clients.completeness)
    problems.push(...checkUnlistedConnections(server, completeness, move));
  return problems;
}

function checkUnlistedConnections(
  server: string,
  completeness: Completeness,
  { side, isRollback }: DisconnectingMove,
): Problem[] {
  switch (completeness.kind) {
    case "complete":
      return [];
    case "incomplete": {
      const finding = `that it counts ${formatConnectionCount(completeness.count)} more than its host shows`;
      return [unlistedConnectionsProblem(server, side, finding)];
    }
    case "requestFailed":
      // The host is up, but has failed to list the connections. A rollback can do without one of the old hosts.
      if (isRollback && side === "source") return [];
      return [offerCuttingOff(unobservedProblem(server, "its clients", completeness.failure))];
    case "unknown":
      // The server hangs, or its host is down. That must not block a rollback, for which it may be the very reason.
      if (isRollback) return [];
      return [unlistedConnectionsProblem(server, side, completeness.reason)];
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
  (where: string, count: number, { side, isRollback }: DisconnectingMove) => {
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
