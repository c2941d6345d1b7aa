/**
 * Compares the declared hosts with the ensemble's actual voters and observers. An undeclared member is never stopped,
 * and its clients are not seen. If undeclared members form a quorum, they keep accepting writes after the move.
 *
 * No single source of membership suffices: configuration files may disagree or have been edited since the start, `conf`
 * and `mntr` may be disabled, and the leader's connections show only running members.
 */
import { readProperties } from "../../../editors/properties/parse-properties";
import { ask, askEach, listEvidence, RETHROW_FAILED } from "../../../engine/ask";
import { defineProblem, type Problem } from "../../../engine/errors";
import { getKnownValue } from "../../../engine/fact";
import { groupBy } from "../../../engine/group-by";
import { advise, OR, restore } from "../../../engine/remedy";
import { isLoopback, readOwnAddresses, resolveNames } from "../../../host/addresses";
import { checkUnlessDown, requireAnyAnswer } from "../../../host/reachable";
import { listTcpConnections } from "../../../host/sockets";
import { parseMembers, type Member } from "../../../zookeeper/config/members";
import {
  getConfigEntries,
  type EnsembleFacts,
  type ServerFacts,
} from "../../../zookeeper/observation/observe";
import { parseMntr } from "../../../zookeeper/protocol/four-letter-words";
import { listObserverNames, type Ensemble, type Server } from "../../../zookeeper/server/ensemble";

type Declaration = Pick<Ensemble, "side">;

interface DeclaredMember extends ServerFacts {
  /** The declared address, the addresses that it resolves to, and the addresses of the host's interfaces. */
  readonly addresses: ReadonlySet<string>;
}

interface DeclaredHost extends DeclaredMember {
  readonly server: Server;
}

/** The membership according to one server. */
interface MembershipView {
  readonly owner: DeclaredHost;
  /** The host and file that this list of members was read from, such as `zk1:/etc/zoo.cfg`. */
  readonly where: string;
  /** The members, with their host names resolved on the owner's host. */
  readonly members: readonly Member[];
}

interface MemberCheckOptions {
  /** Accepts declared hosts that are not members, because they may be about to join. @default false */
  readonly onlyUndeclared?: boolean;
}

/** Stopped servers are ignored, so a fully stopped ensemble passes. */
export async function checkMembers(
  ensemble: Ensemble,
  facts: EnsembleFacts,
  { onlyUndeclared = false }: MemberCheckOptions = {},
): Promise<Problem[]> {
  if (!facts.servers.some(isMember)) return [];
  const found = ensemble.withTraits({
    observers: listObserverNames({ servers: facts.servers.map(({ server }) => server) }),
  });
  const hosts = await Promise.all(
    facts.servers.map((member) => observeDeclaredHost(found.server(member.server.name), member)),
  );
  const leader = hosts.find((host) => isMember(host) && host.server.name === facts.leader?.name);
  const answers = await askEach(hosts.filter(isMember), readMembershipViews, RETHROW_FAILED);
  await requireAnyAnswer(
    answers.map(([{ server }, fact]) => [server.host, fact]),
    "its list of members",
  );
  const views = listEvidence(answers).flat();
  const lost = ensemble.lost.map((server) => ({ server, addresses: new Set([server.address]) }));
  const undeclared = checkUndeclaredMembers(views, [...hosts, ...lost], ensemble);
  if (undeclared.length > 0) return undeclared;
  const ofLeader = leader
    ? await checkUnlessDown(
        leader.server.host,
        "the leader's followers",
        checkLeaderHasNoUndeclaredPeers(leader, [...hosts, ...lost]),
      )
    : [];
  return onlyUndeclared ? ofLeader : [...ofLeader, ...checkHostsListedAsMembers(views, hosts, ensemble)];
}

/**
 * Whether the server runs as a member of an ensemble. A standalone server does not, even if it has a `server.N` line.
 */
function isMember({ seen }: ServerFacts): boolean {
  const isAlone = seen?.answer.kind === "serving" && seen.answer.mode === "standalone";
  return seen?.config.state === "known" && !isAlone;
}

async function observeDeclaredHost(server: Server, facts: ServerFacts): Promise<DeclaredHost> {
  const { host, address } = server;
  const answer =
    facts.seen &&
    (await ask(Promise.all([resolveNames(host, [address]), readOwnAddresses(host)]), RETHROW_FAILED));
  const all = answer?.state === "known" ? [...(answer.value[0].get(address) ?? []), ...answer.value[1]] : [];
  return { ...facts, server, addresses: new Set([address, ...all.filter((ip) => !isLoopback(ip))]) };
}

/** Reads the membership from the server's configuration files and, from 3.5 on, from its answer to `conf`. */
async function readMembershipViews(owner: DeclaredHost): Promise<MembershipView[]> {
  const { server, seen } = owner;
  const { host } = server;
  const answer = seen?.answer.kind === "serving" ? await server.sendFourLetterWord("conf") : undefined;
  const conf = answer?.kind === "answered" ? answer.text : undefined;
  const inMemory = parseMembers(readProperties((conf?.match(/^server\.\d+=[^\\\n]*/gm) ?? []).join("\n")));
  const views = [
    {
      where: `${server.name}:${getKnownValue(seen?.config)?.path}`,
      members: parseMembers(getConfigEntries(seen)),
    },
    ...(inMemory.length > 0 ? [{ where: `${server.name}, in its answer to conf`, members: inMemory }] : []),
  ];
  const known = await resolveNames(
    host,
    views.flatMap(({ members }) => members.flatMap(({ hosts }) => hosts)),
  );
  const resolveMemberHosts = (member: Member) => ({
    ...member,
    hosts: member.hosts.flatMap((name) => known.get(name) ?? []),
  });
  return views.map(({ where, members }) => ({ owner, where, members: members.map(resolveMemberHosts) }));
}

/** Whether a `server.N` line from one of the views refers to the given host. */
function refersToHost(member: Member, host: DeclaredMember, views: readonly MembershipView[]): boolean {
  const owner = views.find(({ members }) => members.includes(member))?.owner;
  const hasMemberAddress = (addresses: Iterable<string>) =>
    [...addresses].some((address) => member.hosts.includes(address));
  const myid = host.seen?.myid;
  if (myid === undefined) return hasMemberAddress(host.addresses);
  if (myid !== member.id) return false;
  if (host === owner || hasMemberAddress(host.addresses)) return true;
  // Behind NAT, a host does not know the address at which its peers reach it. Accept the line if the host serves and
  // all peers agree.
  const others = views.filter((view) => view.owner !== host).flatMap(({ members }) => members);
  return (
    host.seen?.answer.kind === "serving" &&
    others.every(({ id, hosts }) => id !== myid || hasMemberAddress(hosts))
  );
}

function checkUndeclaredMembers(
  views: readonly MembershipView[],
  hosts: readonly DeclaredMember[],
  { side }: Declaration,
): Problem[] {
  const problems = views.flatMap((view) => {
    const isMemberOnHost = (member: Member, host: DeclaredMember) => refersToHost(member, host, views);
    const unknown = view.members.filter((member) => !hosts.some((host) => isMemberOnHost(member, host)));
    const unlisted = hosts.filter((host) => !view.members.some((member) => isMemberOnHost(member, host)));
    // Allow one unknown member for each unreachable host, which may be that member under another address.
    const unasked = unlisted.filter(({ seen }) => !seen);
    return (unknown.length > unasked.length ? unknown : []).map((member) => ({
      member,
      where: view.where,
    }));
  });
  return groupBy(problems, ({ member }) => member.id).map(([{ where, member }]) =>
    undeclaredMemberProblem(where, `${member.line} is a member that is not in ${side}.hosts`, side),
  );
}

const undeclaredMemberProblem = defineProblem(
  "member-undeclared",
  (where: string, finding: string, side: Declaration["side"]) => ({
    where,
    message: `${finding}. A member or observer outside ${side}.hosts would not be stopped, and its clients would not be seen.`,
    ...advise`Before the move, add it to
      ${restore(`${side}.hosts`)}${side === "source" ? ", or to source.lost if its host is dead" : ""}.
      ${OR}If it is not needed, or the data has moved already: stop it, take it out of every server's configuration, and
      restart them one by one.`,
  }),
);

/**
 * Refuses declared hosts that are not listed as members. A voter must appear in every server's configuration, and an
 * observer at least in its own.
 */
function checkHostsListedAsMembers(
  views: readonly MembershipView[],
  hosts: readonly DeclaredHost[],
  { side }: Declaration,
): Problem[] {
  const findViewMissingHost = (host: DeclaredHost) =>
    views.find(
      (view) =>
        !view.members.some((member) => refersToHost(member, host, views)) &&
        (view.owner === host || !host.server.observer),
    );
  return hosts.flatMap((host) => {
    const view = host.seen && findViewMissingHost(host);
    if (!view) return [];
    const myid = host.seen?.myid === undefined ? "no myid" : `myid ${host.seen.myid}`;
    return {
      code: "member-not-listed",
      where: view.where,
      message:
        `this configuration has no server.N line for ${host.server.name} (${host.server.address}, ${myid}). ` +
        `Every server's configuration must have the members in ${side}.hosts.`,
      fix: `If that host is not a member, take it out of ${side}.hosts. Otherwise, correct that configuration or its myid.`,
    };
  });
}

/** Finds members that no configuration file lists, which is possible because a leader accepts any observer. */
async function checkLeaderHasNoUndeclaredPeers(
  leader: DeclaredHost,
  hosts: readonly DeclaredMember[],
): Promise<Problem[]> {
  const { server, seen, addresses } = leader;
  const { host } = server;
  const { side } = server.ensemble;
  const own = parseMembers(getConfigEntries(seen)).find(({ id }) => id === seen?.myid);
  const [connections, answer] = await Promise.all([
    own ? listTcpConnections(host, { own: own.quorumPort }, getKnownValue(seen?.process)?.pid) : [],
    server.sendFourLetterWord("mntr"),
  ]);
  const mntr = answer.kind === "answered" ? parseMntr(answer.text) : undefined;
  const toProblems = (finding: string) => [undeclaredMemberProblem(server.name, finding, side)];
  // Ignore connections from the leader's own host, because the relay connects from there.
  const peers = [...new Set(connections.map(({ peer }) => peer.address))].filter(
    (ip) => !isLoopback(ip) && !addresses.has(ip),
  );
  const strangers = peers.filter((peer) => !hosts.some((candidate) => candidate.addresses.has(peer)));
  // Declared hosts without a matching connection may explain as many unknown peers, by connecting from another address.
  const unaccounted = hosts.filter(
    (candidate) =>
      candidate !== leader &&
      candidate.seen?.answer.kind !== "refused" &&
      !peers.some((peer) => candidate.addresses.has(peer)),
  );
  if (strangers.length > unaccounted.length)
    return toProblems(`this leader is followed from ${strangers.join(", ")}, which is not in ${side}.hosts`);
  // `followers` also counts our relay and dead connections, so it is used only if the connections cannot be listed.
  const count = Math.max(mntr?.quorumSize ?? 0, connections.length === 0 ? (mntr?.followers ?? 0) + 1 : 0);
  return count > hosts.length
    ? toProblems(`there are ${count} members in its answer to mntr, and ${hosts.length} in ${side}.hosts`)
    : [];
}
