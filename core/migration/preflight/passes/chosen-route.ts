/**
 * The fourth pass of a migration's checks (`../migration-checks.ts`): the checks whose result depends on what `auto`
 * has chosen.
 */
import type { Problem } from "../../../engine/errors";
import { movesWholeEnsemble } from "../../../engine/route";
import { buildConsumerMove, checkConsumer } from "../../declared-consumers";
import type { RouteChoice } from "../../inputs/route";
import { checkCommandHostsUp, checkDownHostsStopped } from "../clients/deferred-hosts";
import { checkForeignClients, foreignClientProblem } from "../clients/foreign-clients";
import type { ObservedMigration } from "../facts";
import { checkForwardingRoute } from "../forwarding/forwarding";
import { checkNewAddressesUnused } from "../forwarding/forwarding-unused";
import { runChecks, type Check } from "../run-checks";
import { LIVE_CHECKS } from "./live-support";

export async function checkChosenRoute(move: ObservedMigration & RouteChoice): Promise<Problem[]> {
  // The live checks have not run yet if there was no choice to make, as with `strategy: live`.
  const liveChecks = move.route.strategy === "live" ? LIVE_CHECKS : [];
  const problems = await runChecks([...liveChecks, ...CHOSEN_ROUTE_CHECKS], move);
  return problems.map((problem) => explainForeignClients(problem, move));
}

const CHOSEN_ROUTE_CHECKS: readonly Check[] = [
  ({ args, route }) => checkForwardingRoute(args, route),
  checkNoClientIsCutOff,
  (move) => (movesWholeEnsemble(move.route) ? [] : checkNewAddressesUnused(move, "opens")),
  checkConsumers,
  ({ args, consumers }) => checkCommandHostsUp(args, consumers),
  checkDownConsumerHostsStopped,
];

/** A move that stops the source without forwarding cuts off every client that belongs to no consumer. */
function checkNoClientIsCutOff({ args, route, clients }: ObservedMigration): Problem[] {
  const closesOldAddresses = movesWholeEnsemble(route) && !route.forwards;
  return closesOldAddresses ? checkForeignClients(args, clients) : [];
}

function checkConsumers({ args, route, consumers, unsettled }: ObservedMigration): Problem[] {
  return consumers.flatMap((state) => {
    // An unsettled consumer still awaits its repointing after a rollback, and is not expected to be healthy.
    const purpose = unsettled.has(state.consumer.name) ? "rescue" : "migration";
    return checkConsumer(buildConsumerMove(args, state, route), { purpose });
  });
}

function checkDownConsumerHostsStopped({ args, route, consumers, clients }: ObservedMigration): Problem[] {
  const connectionsToSource = clients.listed;
  return consumers.flatMap((state) =>
    checkDownHostsStopped(buildConsumerMove(args, state, route), connectionsToSource),
  );
}

/**
 * A client that belongs to no consumer would have kept working through the forwarding of a live move. So a problem
 * about such a client also says why `auto` has not chosen a live move.
 */
function explainForeignClients(problem: Problem, { whyNotLive }: RouteChoice): Problem {
  if (whyNotLive === undefined) return problem;
  if (!foreignClientProblem.matches(problem) || problem.message === undefined) return problem;
  return { ...problem, message: `${problem.message} It cannot be migrated live because ${whyNotLive}.` };
}
