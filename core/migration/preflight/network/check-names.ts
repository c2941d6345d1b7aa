/**
 * Refuses a server's DNS name if any host resolves it to another server's machine. The move would record that wrong IP
 * address, and a host that forwards its clients to the name might then forward them to itself.
 */
import { isIP } from "node:net";
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, restoreNames, SAME_COMMAND } from "../../../engine/remedy";
import { isLoopback, readOwnAddresses, resolveNames } from "../../../host/addresses";
import { askUnlessDown } from "../../../host/reachable";
import type { Server } from "../../../zookeeper/server/ensemble";

export async function checkNamesAgree(servers: readonly Server[]): Promise<Problem[]> {
  const names = servers.map(({ address }) => address).filter((address) => isIP(address) === 0);
  if (names.length === 0) return [];
  const machines = await Promise.all(servers.map((server) => observeMachine(server, names)));
  return machines.flatMap((owner) => checkNameOfServer(owner, machines));
}

/** What one server's host has reported. Both collections are empty if the host is down. */
interface Machine {
  readonly server: Server;
  /** How this host resolves the names of all servers. */
  readonly addressesByName: ReadonlyMap<string, readonly string[]>;
  readonly interfaceAddresses: ReadonlySet<string>;
}

async function observeMachine(server: Server, names: readonly string[]): Promise<Machine> {
  const { host } = server;
  const request = Promise.all([resolveNames(host, names), readOwnAddresses(host)]);
  const answer = await askUnlessDown(host, "the servers' names", request);
  if (answer.state !== "known") return { server, addressesByName: new Map(), interfaceAddresses: new Set() };
  const [addressesByName, interfaceAddresses] = answer.value;
  return { server, addressesByName, interfaceAddresses };
}

/** Reports the first host on which the name of the owner's server leads to another machine. */
function checkNameOfServer(owner: Machine, machines: readonly Machine[]): Problem[] {
  for (const resolver of machines) {
    const resolved = resolver.addressesByName.get(owner.server.address) ?? [];
    const foreignIps = resolved.filter((address) => isForeignIp(address, owner));
    const other = machines.find((machine) => hasAnyIp(machine, foreignIps));
    if (other) return [nameLeadsToAnotherProblem(owner.server, resolver.server.name, other.server.name)];
  }
  return [];
}

function isForeignIp(address: string, { interfaceAddresses }: Machine): boolean {
  return isIP(address) !== 0 && !isLoopback(address) && !interfaceAddresses.has(address);
}

function hasAnyIp({ server, interfaceAddresses }: Machine, ips: readonly string[]): boolean {
  return ips.some((ip) => ip === server.address || interfaceAddresses.has(ip));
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
