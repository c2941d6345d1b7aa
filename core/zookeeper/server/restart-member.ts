/**
 * Starts a server again that a step has stopped, as an undo does. The server may have lost its files in the meantime, and must
 * then not decide an election. So if it has no data, its peers are started with it, in the order of `start-order.ts`.
 */
import { askEach, listEvidence, RETHROW_FAILED } from "../../engine/ask";
import { gatherOrRefuse, Refusal, type Problem } from "../../engine/errors";
import { createSerialQueue } from "../../engine/serial-queue";
import type { Host } from "../../host/contract";
import type { Ensemble, Server } from "./ensemble";
import { hasAcknowledgedWrites, hasTransactions, observeMemberData, type MemberData } from "./member-data";
import { awaitAllServersJoined } from "./quorum";
import { checkNoEmptyMajority } from "./start-checks";
import { computeStartOrder, listLateJoiners, listMembersToStopFirst } from "./start-order";

export interface RestartOptions {
  /** The members that may be started with the server, including the server itself. They may be a part of the ensemble. */
  readonly peers: Ensemble;
  /** A transaction that the ensemble is known to have reached. A member whose snapshot reaches it counts as having the data. */
  readonly expectedZxid?: bigint;
}

/**
 * May be called concurrently for several servers of an ensemble.
 * @throws Refusal `empty-majority`, after the members with data have been started
 */
export async function restartMember(server: Server, options: RestartOptions): Promise<void> {
  const member = await observeMemberData(server);
  const canStartAlone = member.isRunning || hasAcknowledgedWrites(member, options.expectedZxid);
  if (canStartAlone) return startUnlessAlreadyStarting(server);
  await queueOrderedStart(() => startPeersInOrder(server.name, options));
}

/** Concurrent restarts take turns, because each one may start the same peers. */
const queueOrderedStart = createSerialQueue();

async function startPeersInOrder(serverName: string, { peers, expectedZxid }: RestartOptions): Promise<void> {
  // Only the peers are started, but quorums are those of the whole ensemble, to which every server refers.
  const wholeEnsemble = peers.server(serverName).ensemble;
  const members = await observeReachablePeers(peers, serverName);
  const order = computeStartOrder(members);

  // 1. Members without data must not vote in the coming election.
  await gatherOrRefuse(listMembersToStopFirst(order).map(({ name }) => wholeEnsemble.server(name).stop()));

  // 2. Start the first group, or refuse.
  const problems = checkMayStart(wholeEnsemble, members, expectedZxid);
  if (problems.length > 0) {
    // Members with data can do no harm. If nobody has a log, the first group consists of members that may lack data too.
    const withData = order.first.filter((member) => hasAcknowledgedWrites(member, expectedZxid));
    await startTogether(wholeEnsemble, withData);
    throw new Refusal(problems);
  }
  await startTogether(wholeEnsemble, order.first);

  // 3. The others join one at a time.
  for (const { name, membersToAwait } of listLateJoiners(wholeEnsemble, order)) {
    if (membersToAwait) await awaitAllServersJoined(membersToAwait);
    await startUnlessAlreadyStarting(wholeEnsemble.server(name));
  }
}

/** @throws the failure of the server called `requiredName`, if it cannot be observed */
async function observeReachablePeers(peers: Ensemble, requiredName: string): Promise<MemberData[]> {
  const answers = await askEach(peers.servers, observeMemberData, RETHROW_FAILED);
  for (const [peer, answer] of answers)
    if (peer.name === requiredName && answer.state === "unknown") throw answer.error;
  return listEvidence(answers);
}

/**
 * Refuses if a majority may have lost its data, unless the user has accepted that loss and all members are empty.
 *
 * The user's consent is not enough if some member still has transactions. Its outdated sessions would come back to life, so it
 * may be started only by the steps that first end those sessions (`steps/older-data/`).
 */
function checkMayStart(
  ensemble: Ensemble,
  members: readonly MemberData[],
  expectedZxid: bigint | undefined,
): Problem[] {
  const mayStartEmpty = ensemble.acceptedLoss === "final" && !members.some(hasTransactions);
  return mayStartEmpty ? [] : checkNoEmptyMajority(ensemble, members, expectedZxid);
}

async function startTogether(ensemble: Ensemble, members: readonly MemberData[]): Promise<void> {
  await gatherOrRefuse(members.map(({ name }) => startUnlessAlreadyStarting(ensemble.server(name))));
}

/**
 * The start that is in progress on each host. A second start shares it, because two concurrent calls of zkServer.sh
 * would launch two JVMs, and record the pid of the one that exits.
 */
const pendingStarts = new WeakMap<Host, Promise<void>>();

function startUnlessAlreadyStarting(server: Server): Promise<void> {
  const { host } = server;
  const start = pendingStarts.get(host) ?? server.start().finally(() => pendingStarts.delete(host));
  pendingStarts.set(host, start);
  return start;
}
