/**
 * Checks that each server's address leads to that server. An address that its host does not own may be a NAT rule, a
 * proxy or another host, in which case a move would query one server and stop another.
 */
import { isIP } from "node:net";
import { assumeIfUnknown } from "../../../engine/ask";
import { defineProblem, type Problem } from "../../../engine/errors";
import { getKnownValue } from "../../../engine/fact";
import { advise, OR, restoreNames, SAME_COMMAND } from "../../../engine/remedy";
import { waitFor } from "../../../engine/wait";
import { isLoopback, readOwnAddresses, resolveNames } from "../../../host/addresses";
import { askUnlessDown } from "../../../host/reachable";
import { listTcpConnections } from "../../../host/sockets";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import type { Ensemble, Server } from "../../../zookeeper/server/ensemble";

/** Refuses addresses that do not lead to their server. Skips unreachable hosts, which other checks report. */
export async function checkAddresses(ensemble: Ensemble, facts: EnsembleFacts): Promise<Problem[]> {
  const observations = facts.servers.map(async ({ server: { name, address }, seen }) => {
    const server = ensemble.server(name);
    if (!seen) return [];
    const [names, own] = await Promise.all([
      resolveNames(server.host, [address]),
      readOwnAddresses(server.host),
    ]);
    const pid = seen.answer.kind === "serving" ? getKnownValue(seen.process)?.pid : undefined;
    return [{ server, pid, resolved: names.get(address) ?? [], own }];
  });
  const hosts = (await Promise.all(observations)).flat();
  const problems = hosts.map(async ({ server, pid, resolved, own }) => {
    const other = hosts.find((candidate) => resolved.some((ip) => candidate.own.has(ip) && !own.has(ip)));
    if (other) return [addressLeadsElsewhereProblem(server, `which is an address of ${other.server.name}`)];
    if (pid === undefined || resolved.some((ip) => own.has(ip) || isLoopback(ip))) return [];
    if (await doesAddressReachServer(server, pid)) return [];
    return [addressLeadsElsewhereProblem(server, "at which connections do not always arrive at this server")];
  });
  return (await Promise.all(problems)).flat();
}

/**
 * Refuses a server's name that any host resolves to another server's machine. The move would record that, and a host that
 * forwards to the name might then forward to itself.
 */
export async function checkNamesAgree(servers: readonly Server[]): Promise<Problem[]> {
  const names = servers.map(({ address }) => address).filter((address) => isIP(address) === 0);
  if (names.length === 0) return [];
  const views = await Promise.all(
    servers.map(async (server) => {
      const { host } = server;
      const request = Promise.all([resolveNames(host, names), readOwnAddresses(host)]);
      const [resolved, own] = assumeIfUnknown(await askUnlessDown(host, "the servers' names", request), []);
      return { server, resolved, own };
    }),
  );
  return views.flatMap(({ server, own: ofServer }) => {
    const findings = views.flatMap(({ server: resolver, resolved }) => {
      const foreign = (resolved?.get(server.address) ?? []).filter(
        (address) => isIP(address) !== 0 && !isLoopback(address) && !ofServer?.has(address),
      );
      const other = views.find(({ server: { address }, own }) =>
        foreign.some((ip) => ip === address || own?.has(ip)),
      );
      return other ? [nameLeadsToAnotherProblem(server, resolver.name, other.server.name)] : [];
    });
    return findings.slice(0, 1);
  });
}

const nameLeadsToAnotherProblem = defineProblem(
  "name-leads-to-another",
  ({ name, address, ensemble }: Server, resolver: string, other: string) => ({
    where: `${ensemble.side}.hosts.${name}.address`,
    message: `on ${resolver}, ${address} leads to ${other} and not to ${name}.`,
    ...advise`If its DNS record was changed, ${restoreNames("change it back")}, and run ${SAME_COMMAND} again.
      ${OR}Or set address to the IP address of ${name}.`,
  }),
);

/** Connect several times, because a load balancer could route a single connection to the right server by chance. */
const CONNECTION_ATTEMPTS = 4;

/** Whether every connection that we open to the server's address arrives at the server's process. */
async function doesAddressReachServer({ host, endpoint: { port } }: Server, pid: number): Promise<boolean> {
  const listPeers = async () =>
    (await listTcpConnections(host, { own: port }, pid)).map(({ peer }) => `${peer.address} ${peer.port}`);
  for (let tries = 0; tries < CONNECTION_ATTEMPTS; tries++) {
    const before = await listPeers();
    const socket = (await host.dial(port)).on("error", () => undefined);
    const hasArrived = async () => ({
      done: (await listPeers()).some((peer) => !before.includes(peer)),
      found: "",
    });
    const { done } = await waitFor(hasArrived, { timeoutMs: 2000 }).finally(() => socket.destroy());
    if (!done) return false;
  }
  return true;
}

const addressLeadsElsewhereProblem = defineProblem(
  "address-leads-elsewhere",
  ({ ensemble, name, address }: Server, why: string) => ({
    where: `${ensemble.side}.hosts.${name}.address`,
    found: `${address}, ${why}`,
    expected: `an address of the server on ${name} alone`,
    fix: "Set it to the host's own address, not that of a proxy or a load balancer. If clients connect through one, change its list of servers to repoint them.",
  }),
);
