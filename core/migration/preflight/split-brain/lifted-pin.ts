/**
 * Keeps a move from opening its destination to clients if the ensemble that it has left may have been used again.
 *
 * Before its commit, a move *pins* the ensemble that it leaves: it stops a quorum of the servers, and disables them so that they
 * cannot start. If the destination then fails to open, nobody can write, and an operator may end that outage by enabling the
 * pinned servers by hand. They then have the latest writes, which opening the destination would lose.
 */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../../engine/ask";
import type { Loss } from "../../../engine/consent";
import { defineProblem, type Problem } from "../../../engine/errors";
import { getOppositeSide, type ActiveSide } from "../../../engine/operation";
import { advise, OR, repair, SAME_COMMAND, type Advice } from "../../../engine/remedy";
import {
  formatServers,
  listServerNames,
  type Ensemble,
  type Server,
} from "../../../zookeeper/server/ensemble";
import type { Writes } from "../../../zookeeper/server/writes-since";
import { isCommitUnconfirmed } from "../../../zookeeper/steps/cutover/commit";
import { openPort } from "../../../zookeeper/steps/cutover/open-port";
import { formatStopInstructions } from "../../../zookeeper/steps/fence/check-fenced";
import { getRecordedEnsemble } from "../../inputs/sides";
import type { MigrationContext } from "../../state/context";
import type { History } from "../../state/history";
import { formatStrayWrites, readWritesSinceAbandoned } from "./abandoned-writes";
import { toDisableRemedy } from "./disable-remedy";
import { hasOpenServer } from "./open-servers";

/**
 * For a finished move that has yet to open some servers of its destination: refuses if somebody has enabled and used
 * the pinned side meanwhile, or may have. That side need not run now. Even while it is down, it has the latest writes,
 * and would come back as a second ensemble that accepts clients.
 *
 * @param side the side that the move has pinned
 */
export async function checkPinnedSideUnused(context: MigrationContext, side: ActiveSide): Promise<Problem[]> {
  const { runtime, history } = context;
  if (!isOpeningDeferred(history)) return [];
  // A later move or standby enables the pinned servers itself, because they are its destination.
  if (history.pendingMove || history.standby) return [];

  // 1. Ask the hosts whether their servers are still disabled. If a host does not answer, its server may be enabled.
  const pinned = getRecordedEnsemble(runtime, history.runs, side);
  const answers = await askEach(pinned.servers, (server) => server.isDisabled(), RETHROW_FAILED);
  const seenDisabled = selectConfirmed(answers, (isDisabled) => isDisabled);
  const seenEnabled = selectConfirmed(answers, (isDisabled) => !isDisabled);
  const possiblyEnabled = pinned.servers.filter((server) => !seenDisabled.includes(server));
  const mayHaveQuorum = pinned.includesQuorum(possiblyEnabled);
  if (seenEnabled.length === 0 && !mayHaveQuorum) return [];

  // 2. The pin may have been lifted, so look for clients' writes in the logs.
  const writes = await readWritesSinceAbandoned(context, side);
  if (writes.state === "absent") return [];
  if (writes.state === "known" && seenEnabled.length > 0)
    return [abandonedSideUsedProblem(pinned, seenEnabled, writes)];

  // 3. Nothing is proven either way. The operator has to decide, if a quorum may have run unnoticed. Once a server of the
  // destination is open, however, keeping its other members closed protects nothing.
  if (!mayHaveQuorum || (await hasDestinationOpened(context))) return [];
  const hosts = listServerNames({ servers: possiblyEnabled });
  return checkUnconfirmedPinAccepted(context, pinned, { hosts, run: history.lastMoveId });
}

/** Whether a server of the active side has yet to be opened to clients, because it has missed the commit. */
export function isOpeningDeferred({ deferred }: History): boolean {
  return deferred.some(({ steps }) => steps.some(({ kind }) => kind === openPort.kind));
}

/** Asks the servers only if the journal does not confirm that the commit has opened them. */
async function hasDestinationOpened(context: MigrationContext): Promise<boolean> {
  const { runtime, history } = context;
  const destination = getRecordedEnsemble(runtime, history.runs, history.active);
  if (!isCommitUnconfirmed(history.findLastMoveTo(history.active))) return true;
  return hasOpenServer(context, destination);
}

/**
 * Asks for the operator's consent to open the destination, although some hosts cannot show that they are still pinned.
 * @param hosts those hosts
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
      "these hosts cannot be examined. " +
      `An interrupted cutover has stopped the ${pinned.side} on them, but somebody may have started it again since. ` +
      `If clients have written there, finishing the move to the ${getOppositeSide(pinned.side)} would lose those writes.`,
    ...advise`Bring ${repair(hosts, "them")} back, and run ${SAME_COMMAND} again. ${OR}Or finish the move without examining them. ${offer}`,
  }),
);

const abandonedSideUsedProblem = defineProblem(
  "abandoned-side-used",
  (pinned: Ensemble, enabled: readonly Server[], writes: Writes) => ({
    where: formatServers({ servers: enabled }),
    message:
      `the move had stopped the ${pinned.side}, but somebody has enabled it again, and there are ${formatStrayWrites(writes, pinned.side)}. ` +
      "It must be disabled before the other ensemble is opened to clients.",
    fix: `Those writes are not copied, and stay in the files on those hosts. ${formatStopInstructions(pinned)}`,
    remedies: [toDisableRemedy(enabled)],
  }),
);
