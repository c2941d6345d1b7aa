/**
 * Reads the two lists that `check-members.ts` compares: the members that the arguments declare, with all their addresses, and
 * the members that each running server knows. The latter is that server's *view*, and consists of `server.N` lines.
 */
import { readProperties } from "../../../editors/properties/parse-properties";
import { ask, askEach, listEvidence, RETHROW_FAILED } from "../../../engine/ask";
import { getKnownValue } from "../../../engine/fact";
import { isLoopback, readOwnAddresses, resolveNames } from "../../../host/addresses";
import { requireAnyAnswer } from "../../../host/reachable";
import { parseMembers, type Member as ServerLine } from "../../../zookeeper/config/members";
import {
  getConfigEntries,
  type EnsembleFacts,
  type ServerFacts,
} from "../../../zookeeper/observation/observe";
import { listObserverNames, type Ensemble, type Server } from "../../../zookeeper/server/ensemble";

/** A member in the arguments. It may be one in `source.lost`, which has no connection and was not observed. */
export interface DeclaredMember extends ServerFacts {
  /** The declared address, the addresses that it resolves to, and the addresses of the host's interfaces. */
  readonly addresses: ReadonlySet<string>;
}

/** A member in the ensemble's `hosts`. */
export interface DeclaredHost extends DeclaredMember {
  readonly server: Server;
}

/** The membership according to one server. */
export interface MembershipView {
  /** The server that has this view. */
  readonly owner: DeclaredHost;
  /** The host and file that this list of members was read from, such as `zk1:/etc/zoo.cfg`. */
  readonly where: string;
  /** The `server.N` lines. Their `hosts` are the addresses to which the names resolve on the owner's host. */
  readonly lines: readonly ServerLine[];
}

/** Adds to the facts of each server the addresses under which its peers may know it. */
export function observeDeclaredHosts(ensemble: Ensemble, facts: EnsembleFacts): Promise<DeclaredHost[]> {
  // The comparison treats observers differently from voters. The arguments may not say which servers are observers, so
  // that is taken from the facts.
  const observers = listObserverNames({ servers: facts.servers.map(({ server }) => server) });
  const withObservers = ensemble.withTraits({ observers });
  return Promise.all(
    facts.servers.map(async (serverFacts) => {
      const server = withObservers.server(serverFacts.server.name);
      const observed = serverFacts.seen ? await readHostAddresses(server) : [];
      return { ...serverFacts, server, addresses: new Set([server.address, ...observed]) };
    }),
  );
}

/** Returns none if the host does not answer. Leaves out loopback addresses, which identify no host. */
async function readHostAddresses({ host, address }: Server): Promise<string[]> {
  const answer = await ask(
    Promise.all([resolveNames(host, [address]), readOwnAddresses(host)]),
    RETHROW_FAILED,
  );
  if (answer.state !== "known") return [];
  const [resolved, interfaceAddresses] = answer.value;
  return [...(resolved.get(address) ?? []), ...interfaceAddresses].filter((ip) => !isLoopback(ip));
}

/** @throws Refusal if no host answers, unless they are all down */
export async function readMembershipViews(hosts: readonly DeclaredHost[]): Promise<MembershipView[]> {
  const answers = await askEach(hosts, readViewsOfServer, RETHROW_FAILED);
  await requireAnyAnswer(
    answers.map(([{ server }, fact]) => [server.host, fact]),
    "its list of members",
  );
  return listEvidence(answers).flat();
}

/** Reads the membership from the server's configuration files and, from 3.5 on, from its answer to `conf`. */
async function readViewsOfServer(owner: DeclaredHost): Promise<MembershipView[]> {
  const { server, seen } = owner;
  const inMemory = seen?.answer.kind === "serving" ? await queryServerLines(server) : [];
  const configPath = getKnownValue(seen?.config)?.path;
  const views = [{ where: `${server.name}:${configPath}`, lines: parseMembers(getConfigEntries(seen)) }];
  if (inMemory.length > 0) views.push({ where: `${server.name}, in its answer to conf`, lines: inMemory });

  const hostNames = views.flatMap(({ lines }) => lines).flatMap(({ hosts }) => hosts);
  const addressesByName = await resolveNames(server.host, hostNames);
  const resolveHosts = (line: ServerLine) => ({
    ...line,
    hosts: line.hosts.flatMap((name) => addressesByName.get(name) ?? []),
  });
  return views.map(({ where, lines }) => ({ owner, where, lines: lines.map(resolveHosts) }));
}

async function queryServerLines(server: Server): Promise<ServerLine[]> {
  const answer = await server.sendFourLetterWord("conf");
  if (answer.kind !== "answered") return [];
  // Lines such as `server.1=zk1:2888:3888:participant`.
  const serverLines = answer.text.match(/^server\.\d+=[^\\\n]*/gm) ?? [];
  return parseMembers(readProperties(serverLines.join("\n")));
}
