/** Starts servers on the files that they have, in the order of `member-data.ts`: as stages of a plan, or from an undo. */
import { gather, ifReachable, Refusal } from "../../engine/errors";
import { inOrder } from "../../engine/in-order";
import type { Host } from "../../host/contract";
import type { Ensemble, Server } from "./ensemble";
import {
  checkEmptyMajority,
  hasData,
  observeMemberData,
  orderMembers,
  type MemberData,
  type StartOrder,
} from "./member-data";
import { awaitJoined } from "./quorum";

/** For an election and a full sync, in an ensemble whose own limits are not known. */
export const JOIN_TIMEOUT_MS = 120_000;

/** Running members without data would vote in the next election, so they are stopped first unless there is a leader. */
export function findPrematureVoters({ first, later }: StartOrder): MemberData[] {
  const hasLeader = first.some(({ servingZxid }) => servingZxid !== undefined);
  return hasLeader ? [] : later.filter(({ isRunning }) => isRunning);
}

export interface RestartOptions {
  /** Returns the members that may be started before this one, including itself. Called only if it has no data. */
  readonly findPeers: () => Promise<Ensemble> | Ensemble;
  /** A transaction that the ensemble is known to have reached, see {@link hasData}. */
  readonly expectedZxid?: bigint;
}

/**
 * Starts a stopped server again. If it has lost its data since, its peers are started first. May be called for several
 * servers of an ensemble at the same time.
 *
 * @throws Refusal `empty-majority`, once the members with data run
 */
export async function restartMember(
  server: Server,
  { findPeers, expectedZxid }: RestartOptions,
): Promise<void> {
  const member = await observeMemberData(server);
  if (member.isRunning || hasData(member, expectedZxid)) return startOnce(server);
  await queueOrderedStart(async () => startInOrder(server.name, await findPeers(), expectedZxid));
}

const queueOrderedStart = inOrder();

async function startInOrder(name: string, peers: Ensemble, expectedZxid: bigint | undefined): Promise<void> {
  const { ensemble } = peers.server(name);
  const observed = await Promise.all(
    peers.servers.map((peer) =>
      peer.name === name ? observeMemberData(peer) : ifReachable(observeMemberData(peer)),
    ),
  );
  const members = observed.filter((member) => member !== undefined);
  const order = orderMembers(members);
  await gather(findPrematureVoters(order).map((member) => ensemble.server(member.name).stop()));
  const problems = checkEmptyMajority(ensemble, members, expectedZxid);
  const first = order.first.filter((member) => problems.length === 0 || hasData(member, expectedZxid));
  await gather(first.map((member) => startOnce(ensemble.server(member.name))));
  if (problems.length > 0) throw new Refusal(problems);
  for (const join of listJoins(ensemble, order)) {
    if (join.awaited) await awaitJoined(join.awaited, JOIN_TIMEOUT_MS);
    await startOnce(ensemble.server(join.name));
  }
}

/** Each member that joins, with the members that must have a leader before it starts. */
export function listJoins(
  ensemble: Ensemble,
  { first, later }: StartOrder,
): { name: string; awaited?: Ensemble }[] {
  return later.map(({ name }, index) => {
    const started = ensemble.only([...first, ...later.slice(0, index)].map((member) => member.name));
    return { name, awaited: started.voters.servers.length >= ensemble.quorum ? started : undefined };
  });
}

/** Two concurrent calls of zkServer.sh would launch two JVMs, and leave the pid of the one that exits. */
const startsUnderWay = new WeakMap<Host, Promise<void>>();

function startOnce(server: Server): Promise<void> {
  const { host } = server;
  const start = startsUnderWay.get(host) ?? server.start().finally(() => startsUnderWay.delete(host));
  startsUnderWay.set(host, start);
  return start;
}
