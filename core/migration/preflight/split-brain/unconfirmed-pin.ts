/**
 * Asks for the operator's consent to open a move's destination, although the hosts of the other ensemble cannot be examined.
 *
 * Before its commit, the move has *pinned* that other ensemble: it has stopped a quorum of the servers, and disabled them. If the
 * move is then interrupted, somebody may enable and start them by hand, and clients may write there. While the hosts are
 * unreachable or their logs unreadable, only the operator can vouch that this has not happened.
 */
import type { Loss } from "../../../engine/consent";
import { defineProblem, type Problem } from "../../../engine/errors";
import { getOppositeSide } from "../../../engine/operation";
import { advise, OR, repair, SAME_COMMAND, type Advice } from "../../../engine/remedy";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import type { MigrationContext } from "../../state/context";

/**
 * @param hosts the hosts that cannot show that they are still pinned
 * @param run the id of the move that has pinned them
 */
export function checkUnconfirmedPinAccepted(
  { runtime: { consent } }: MigrationContext,
  pinned: Ensemble,
  { hosts, run }: Pick<Loss, "hosts" | "run">,
): Problem[] {
  const destination = getOppositeSide(pinned.side);
  // The operator reads this loss as "The target would continue from the commit. That loses nothing if …".
  const loss: Loss = {
    kind: "unconfirmed-pin",
    continues: destination,
    outcome: `from the commit. That loses nothing if, as you vouch, nobody has enabled and started ${hosts.join(", ")} by hand`,
    run,
    hosts,
    zxid: undefined, // No lost transaction can be named, because the logs of these hosts cannot be read.
  };
  return consent.accepts(loss) ? [] : [pinUnconfirmedProblem(pinned, hosts, consent.offer(loss))];
}

const pinUnconfirmedProblem = defineProblem(
  "pin-unconfirmed",
  (pinned: Ensemble, hosts: readonly string[], offer: Advice) => ({
    where: hosts.join(", "),
    message:
      "these hosts or their transaction logs cannot be examined. " +
      `An interrupted cutover has stopped the ${pinned.side} on them, but somebody may have started it again since. ` +
      `If clients have written there, finishing the move to the ${getOppositeSide(pinned.side)} would lose those writes.`,
    ...advise`If they are down, bring ${repair(hosts, "them")} back, and run ${SAME_COMMAND} again. ${OR}Or finish the move without examining them. ${offer}`,
  }),
);
