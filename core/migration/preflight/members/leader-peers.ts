/**
 * Asks an ensemble's leader whether it has members that the arguments do not declare. A leader accepts any observer, so such
 * a member need not be in any configuration file. It shows in the connections to the leader's quorum port, and in the
 * leader's answer to `mntr`.
 */
import { getKnownValue } from "../../../engine/fact";
import { isLoopback } from "../../../host/addresses";
import { listTcpConnections } from "../../../host/sockets";
import { parseMembers } from "../../../zookeeper/config/members";
import { getConfigEntries } from "../../../zookeeper/observation/observe";
import { parseMntr } from "../../../zookeeper/protocol/four-letter-words";
import type { DeclaredHost, DeclaredMember } from "./membership-views";

/** @returns a clause that describes the evidence of an undeclared member, or undefined if there is none */
export async function describeUndeclaredPeers(
  leader: DeclaredHost,
  declared: readonly DeclaredMember[],
): Promise<string | undefined> {
  const { server, seen } = leader;
  const { side } = server.ensemble;
  const leaderLine = parseMembers(getConfigEntries(seen)).find(({ id }) => id === seen?.myid);
  const pid = getKnownValue(seen?.process)?.pid;
  const [connections, mntr] = await Promise.all([
    leaderLine ? listTcpConnections(server.host, { own: leaderLine.quorumPort }, pid) : [],
    server.sendFourLetterWord("mntr"),
  ]);

  const connected = connections.map(({ peer }) => peer.address);
  const strangers = findStrangers(leader, connected, declared);
  if (strangers.length > 0)
    return `this leader is followed from ${strangers.join(", ")}, which is not in ${side}.hosts`;

  if (mntr.kind !== "answered") return undefined;
  const memberCount = countMembers(mntr.text, { hasListedConnections: connections.length > 0 });
  if (memberCount <= declared.length) return undefined;
  return `there are ${memberCount} members in its answer to mntr, and ${declared.length} in ${side}.hosts`;
}

/**
 * Returns the addresses that belong to no declared member.
 * @param connected the addresses that are connected to the leader's quorum port
 */
function findStrangers(
  leader: DeclaredHost,
  connected: readonly string[],
  declared: readonly DeclaredMember[],
): string[] {
  // Ignore connections from the leader's own host, because our relay connects from there in a live move.
  const peers = [...new Set(connected)].filter((ip) => !isLoopback(ip) && !leader.addresses.has(ip));
  const isDeclared = (peer: string) => declared.some(({ addresses }) => addresses.has(peer));
  const strangers = peers.filter((peer) => !isDeclared(peer));

  // A declared member may connect from an address that we do not know. So each member that may be running, and is not seen
  // to be connected, excuses one stranger.
  const isConnected = ({ addresses }: DeclaredMember) => peers.some((peer) => addresses.has(peer));
  const excuses = declared.filter(
    (member) => member !== leader && mayBeRunning(member) && !isConnected(member),
  );
  return strangers.length > excuses.length ? strangers : [];
}

/** Only a refused connection proves that a server is down. One that is lost or unreachable may still run. */
function mayBeRunning({ seen }: DeclaredMember): boolean {
  return seen?.answer.kind !== "refused";
}

/**
 * Counts the members in a leader's answer to `mntr`. Its `followers` also counts dead connections and our relay, which joins the
 * leader in a live move, so that value is used only if the leader's connections could not be listed.
 */
function countMembers(
  mntr: string,
  { hasListedConnections }: { readonly hasListedConnections: boolean },
): number {
  const { quorumSize = 0, followers = 0 } = parseMntr(mntr);
  return hasListedConnections ? quorumSize : Math.max(quorumSize, followers + 1);
}
