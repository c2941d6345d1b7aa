/**
 * Asks for the operator's consent to open a move's destination, although it has lost data since the move was interrupted.
 *
 * Such a move is normally undone. That is not possible while a host of the destination cannot show that it has never been open
 * to clients, or if the other ensemble has lost its files too. See `interrupted-commit.ts`.
 */
import type { Loss } from "../../../engine/consent";
import { defineProblem, type Problem } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { advise, OR, repair, SAME_COMMAND, type Advice } from "../../../engine/remedy";
import { formatServers, listServerNames, type EnsemblePair } from "../../../zookeeper/server/ensemble";
import type { MigrationContext } from "../../state/context";

/** @param run the move whose commit was interrupted */
export function checkIncompleteDestinationAccepted(
  { runtime: { consent } }: MigrationContext,
  { run, from, to }: EnsemblePair & { readonly run: Run },
): Problem[] {
  const loss: Loss = {
    kind: "incomplete-destination",
    continues: to.side,
    outcome: `with what it holds now, which lacks writes that the ${from.side} has acknowledged`,
    run: run.id,
    hosts: listServerNames(from),
    zxid: undefined, // A destination that has restarted empty has no zxid in common with the data that it has lost.
  };
  return consent.accepts(loss) ? [] : [destinationLostDataProblem({ from, to }, consent.offer(loss))];
}

const destinationLostDataProblem = defineProblem(
  "destination-lost-data",
  ({ from, to }: EnsemblePair, offer: Advice) => ({
    where: formatServers(to),
    message:
      `the ${to.side} has lost data since the cutover was interrupted, so it stays closed to clients. ` +
      `The move cannot be undone yet: the ${to.side} may have been open for a time, or the ${from.side} has lost its files too.`,
    ...advise`If a host of the ${to.side} is down, ${repair(listServerNames(to), "bring it back")} and run ${SAME_COMMAND}
      again, which undoes the move if that loses nothing. ${OR}Otherwise open the ${to.side} as it is. ${offer}`,
  }),
);
