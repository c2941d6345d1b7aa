/**
 * Compares the declared hosts with the ensemble's own members, voters and observers. A member that is not declared is
 * never stopped, and its clients are not seen. If such members are a quorum, they go on taking writes after the move.
 *
 * No single source is enough. The servers' files may disagree, or were edited since the start. `conf` and `mntr` are not
 * allowed everywhere. The leader's connections show only the members that run.
 */
import { readProperties } from "../../editors/properties/parse-properties";
import { defineProblem, ifReachable, type Problem } from "../../engine/errors";
import { ifKnown } from "../../engine/fact";
import { connectionsOf } from "../../host/sockets";
import { parseMntr } from "../../zookeeper/protocol/four-letter-words";
import { observersIn, type Ensemble, type Server } from "../../zookeeper/server/ensemble";
import { membersIn, type Member } from "../../zookeeper/config/members";
import { isLoopback, readOwnAddresses, resolveNames } from "../../host/addresses";
import { entriesOf, type EnsembleFacts, type ServerFacts } from "../../zookeeper/observation/observe";

type Declaration = Pick<Ensemble, "side">;

/** A declared host. */
interface Declared extends ServerFacts {
  readonly server: Server;
  /** The declared one, what that resolves to, and those of its interfaces. */
  readonly addresses: ReadonlySet<string>;
}

/** The members as one server has them. */
interface View {
  readonly owner: Declared;
  /** `zk1:/etc/zoo.cfg` */
  readonly where: string;
  /** With `hosts` resolved on the owner's host. */
  readonly members: readonly Member[];
}

/**
 * Servers that do not run have no say, and an ensemble of which none runs passes.
 * @param options.onlyUndeclared accepts hosts that are no members: the ensemble may be about to get them
 */
export async function checkMembers(
  ensemble: Ensemble,
  facts: EnsembleFacts,
  { onlyUndeclared = false } = {},
): Promise<Problem[]> {
  if (!facts.servers.some(isMember)) return [];
  const found = ensemble.with({
    observers: observersIn({ servers: facts.servers.map(({ server }) => server) }),
  });
  const hosts = await Promise.all(
    facts.servers.map((one) => observeDeclared(found.server(one.server.name), one)),
  );
  const leader = hosts.find((one) => isMember(one) && one.server.name === facts.leader?.name);
  const read = hosts.filter(isMember).map((one) => ifReachable(readViews(one)));
  const views = (await Promise.all(read)).flatMap((some) => some ?? []);
  const undeclared = checkUndeclared(views, hosts, ensemble);
  if (undeclared.length > 0) return undeclared;
  return [
    ...((leader && (await ifReachable(checkLeader(leader, hosts)))) ?? []),
    ...(onlyUndeclared ? [] : checkUnlisted(views, hosts, ensemble)),
  ];
}

/** A standalone server ignores a single `server.N` line. */
function isMember({ seen }: ServerFacts): boolean {
  const isAlone = seen?.answer.kind === "serving" && seen.answer.mode === "standalone";
  return seen?.config.state === "known" && !isAlone;
}

async function observeDeclared(server: Server, facts: ServerFacts): Promise<Declared> {
  const { host, address } = server;
  const found =
    facts.seen && (await ifReachable(Promise.all([resolveNames(host, [address]), readOwnAddresses(host)])));
  const all = [...(found?.[0].get(address) ?? []), ...(found?.[1] ?? [])];
  return { ...facts, server, addresses: new Set([address, ...all.filter((one) => !isLoopback(one))]) };
}

/** What its files say, and what it has in memory: from 3.5 on, `conf` lists the members. */
async function readViews(owner: Declared): Promise<View[]> {
  const { server, seen } = owner;
  const { host } = server;
  const answer = seen?.answer.kind === "serving" ? await server.ask("conf") : undefined;
  const conf = answer?.kind === "answered" ? answer.text : undefined;
  const inMemory = membersIn(readProperties((conf?.match(/^server\.\d+=[^\\\n]*/gm) ?? []).join("\n")));
  const views = [
    { where: `${server.name}:${ifKnown(seen?.config)?.path}`, members: membersIn(entriesOf(seen)) },
    ...(inMemory.length > 0 ? [{ where: `${server.name}, in its answer to conf`, members: inMemory }] : []),
  ];
  const known = await resolveNames(
    host,
    views.flatMap(({ members }) => members.flatMap(({ hosts }) => hosts)),
  );
  const resolve = (member: Member) => ({
    ...member,
    hosts: member.hosts.flatMap((one) => known.get(one) ?? []),
  });
  return views.map(({ where, members }) => ({ owner, where, members: members.map(resolve) }));
}

/** Whether that line, of one of the views, means this host. */
function means(member: Member, host: Declared, views: readonly View[]): boolean {
  const owner = views.find(({ members }) => members.includes(member))?.owner;
  const isAt = (addresses: Iterable<string>) => [...addresses].some((one) => member.hosts.includes(one));
  const myid = host.seen?.myid;
  if (myid === undefined) return isAt(host.addresses);
  if (myid !== member.id) return false;
  if (host === owner || isAt(host.addresses)) return true;
  // Behind NAT, a host does not know the address at which the others reach it. But it serves, and they all agree.
  const others = views.filter((view) => view.owner !== host).flatMap(({ members }) => members);
  return host.seen?.answer.kind === "serving" && others.every(({ id, hosts }) => id !== myid || isAt(hosts));
}

function checkUndeclared(
  views: readonly View[],
  hosts: readonly Declared[],
  { side }: Declaration,
): Problem[] {
  const problems = views.flatMap((view) => {
    const isMeant = (member: Member, host: Declared) => means(member, host, views);
    const unknown = view.members.filter((member) => !hosts.some((host) => isMeant(member, host)));
    // A host that cannot be reached may be a member under another address.
    const unasked = hosts.filter(
      (host) => !host.seen && !view.members.some((member) => isMeant(member, host)),
    );
    return (unknown.length > unasked.length ? unknown : []).map(({ id, line }) => ({
      id,
      where: view.where,
      found: `${line}, a member that is not in ${side}.hosts`,
    }));
  });
  return problems
    .filter(({ id }, at) => problems.findIndex((first) => first.id === id) === at)
    .map(({ where, found }) => undeclaredMember(where, found, side));
}

const undeclaredMember = defineProblem(
  "member-undeclared",
  (where: string, found: string, side: Declaration["side"]) => ({
    where,
    found,
    expected: `every member in ${side}.hosts, observers too: any other would not be stopped, and its clients not be seen`,
    fix:
      `Before the move, add it to ${side}.hosts. If it is not needed, or the data has moved already: stop it, take it out ` +
      "of every server's configuration, and restart them one by one.",
  }),
);

/** A voter must be in every server's configuration. An observer works even if only its own names it. */
function checkUnlisted(views: readonly View[], hosts: readonly Declared[], { side }: Declaration): Problem[] {
  const without = (host: Declared) =>
    views.find(
      (view) =>
        !view.members.some((member) => means(member, host, views)) &&
        (view.owner === host || !host.server.observer),
    );
  return hosts.flatMap((host) => {
    const view = host.seen && without(host);
    if (!view) return [];
    const myid = host.seen?.myid === undefined ? "no myid" : `myid ${host.seen.myid}`;
    return {
      code: "member-not-listed",
      where: view.where,
      found: `no line for ${host.server.name} (${host.server.address}, ${myid})`,
      expected: `the same members in ${side}.hosts and in every server's configuration`,
      fix: `If it is no member, take it out of ${side}.hosts. If it is one, correct that configuration or its myid.`,
    };
  });
}

/** Finds members that no file names any more, or never has: a leader takes any observer. */
async function checkLeader(leader: Declared, hosts: readonly Declared[]): Promise<Problem[]> {
  const { server, seen, addresses } = leader;
  const { host } = server;
  const { side } = server.ensemble;
  const own = membersIn(entriesOf(seen)).find(({ id }) => id === seen?.myid);
  const [connections, answer] = await Promise.all([
    own ? connectionsOf(host, { own: own.quorumPort }, ifKnown(seen?.process)?.pid) : [],
    server.ask("mntr"),
  ]);
  const mntr = answer.kind === "answered" ? parseMntr(answer.text) : undefined;
  const check = (found: string) => [undeclaredMember(server.name, found, side)];
  // Our own relay joins from the leader's host.
  const peers = [...new Set(connections.map(({ peer }) => peer.address))].filter(
    (one) => !isLoopback(one) && !addresses.has(one),
  );
  const strangers = peers.filter((peer) => !hosts.some((one) => one.addresses.has(peer)));
  // These may be connected under an address that we do not know.
  const unaccounted = hosts.filter(
    (one) =>
      one !== leader && one.seen?.answer.kind !== "refused" && !peers.some((peer) => one.addresses.has(peer)),
  );
  if (strangers.length > unaccounted.length)
    return check(`a leader that is followed from ${strangers.join(", ")}, which is not in ${side}.hosts`);
  // `followers` also counts our relay, and dead connections. So it is only used if the connections are not seen.
  const count = Math.max(mntr?.quorumSize ?? 0, connections.length === 0 ? (mntr?.followers ?? 0) + 1 : 0);
  return count > hosts.length
    ? check(`${count} members in its answer to mntr, and ${hosts.length} in ${side}.hosts`)
    : [];
}
