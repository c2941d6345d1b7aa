/**
 * For `init`: finds the members of the old ensemble. It logs in to the one server that the operator has named, reads the
 * members from that server's configuration, and logs in to each of them.
 */
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { defineProblem, Refusal } from "../../core/engine/errors";
import { isLoopback, resolveNames } from "../../core/host/addresses";
import type { Host } from "../../core/host/contract";
import { normalizeServerId, parseMembers } from "../../core/zookeeper/config/members";
import { findServer, type RunningServer } from "../../core/zookeeper/observation/discover";
import type { NamedServers } from "./host-options";
import { isSilentHostError, offerLostMembers, type SilentMember } from "./lost-members";
import type { MachineRegistry } from "./machine-registry";
import { withHosts, withServiceAddress, type Machine } from "./machines";
import type { OperatorPrompt } from "./operator";

export interface SourceMembers {
  readonly machines: readonly Machine[];
  /** The address of each member that the operator has declared lost, by name. */
  readonly lost: Readonly<Record<string, string>>;
  readonly clientPort: number;
}

/** A member, as the first server's configuration lists it. */
interface ListedMember {
  /** A short name, which is needed only if the member does not answer, and so cannot tell its own. */
  readonly name: string;
  /** What SSH dials. */
  readonly address: string;
  readonly isFirstServer: boolean;
}

export async function findMembers(
  { addresses: [firstAddress = ""], clientPort }: NamedServers,
  registry: MachineRegistry,
  operator: OperatorPrompt,
): Promise<SourceMembers> {
  const firstMachine = await registry.logInToNamedHost(firstAddress, "an old server");
  const { server, listedMembers } = await withHosts([firstMachine], async (getHost) => {
    const host = getHost(firstMachine.name);
    const server = await findServer(host, { clientPort });
    if (!server) throw new Refusal([serverNotFoundProblem(firstAddress, clientPort)]);
    return { server, listedMembers: await listMembers(host, server, registry) };
  });

  const machines: Machine[] = [];
  const silentMembers: SilentMember[] = [];
  for (const { name, address, isFirstServer } of listedMembers) {
    try {
      const machine = isFirstServer ? firstMachine : await registry.logInToMember(address);
      machines.push(withMemberAddress(machine, address));
    } catch (error) {
      if (!isSilentHostError(error)) throw error;
      silentMembers.push({ name, address, error });
    }
  }
  const lost = await offerLostMembers(silentMembers, machines.length, operator);
  // A standalone server lists no members, not even itself.
  if (!listedMembers.some(({ isFirstServer }) => isFirstServer)) machines.unshift(firstMachine);
  return { machines, lost, clientPort: server.clientPort };
}

/** Lists the members in a server's configuration, in the order of their ids. */
async function listMembers(
  host: Host,
  { config, myid }: RunningServer,
  registry: MachineRegistry,
): Promise<ListedMember[]> {
  const members = parseMembers(config.entries)
    .sort((a, b) => Number(a.id) - Number(b.id))
    .map(({ id, hosts }) => ({ id, hostname: hosts[0] ?? "" }));
  const hostnames = members.map(({ hostname }) => hostname);
  const resolvedOnServer = await resolveNames(host, hostnames);
  return Promise.all(
    members.map(async ({ id, hostname }) => ({
      name: findFirstLabel(hostname) ?? `server-${id}`,
      address: await chooseSshAddress(hostname, resolvedOnServer, registry),
      isFirstServer: id === normalizeServerId(myid ?? ""),
    })),
  );
}

/** Returns `zk1` for `zk1.example.com`. An IP address has no label. */
function findFirstLabel(hostname: string): string | undefined {
  if (isIpAddress(hostname)) return undefined;
  return /^[A-Za-z0-9][\w-]*/.exec(hostname)?.[0];
}

/** A member's name may be known only in the servers' network. SSH then dials the address that it has there, unless ~/.ssh/config knows better. */
async function chooseSshAddress(
  hostname: string,
  resolvedOnServer: ReadonlyMap<string, readonly string[]>,
  registry: MachineRegistry,
): Promise<string> {
  if (isIpAddress(hostname)) return hostname;
  const resolvesOnThisMachine = await lookup(hostname).then(Boolean, () => false);
  if (resolvesOnThisMachine) return hostname;
  // `resolveNames` lists the name itself first, and its addresses after it.
  const address = resolvedOnServer.get(hostname)?.at(-1) ?? hostname;
  return registry.isReachedByName(hostname, address) ? hostname : address;
}

function isIpAddress(text: string): boolean {
  return isIP(text) !== 0;
}

/** Sets the member's service address, which is the address that ZooKeeper's peers and clients dial. */
function withMemberAddress(machine: Machine, listedAddress: string): Machine {
  // No other host can reach the member at a loopback address, so the address from the login stays.
  if (isLoopback(listedAddress)) return machine;
  // `listenableName` is preferred, because the login has shown that it resolves to one of the machine's own interfaces.
  return withServiceAddress(machine, machine.listenableName ?? listedAddress);
}

const serverNotFoundProblem = defineProblem(
  "init-server-not-found",
  (address: string, port: number | undefined) => ({
    where: `--source ${address}`,
    message:
      (port === undefined
        ? "init found either no ZooKeeper server on this host, or several. "
        : `init found no ZooKeeper server with the client port ${port} on this host. `) +
      "It can find a server only with a login as root or with sudo.",
    fix:
      "Name another host of the old ensemble. " +
      (port === undefined
        ? "If the host runs several, add the client port: --source HOST:2181. "
        : "Or correct the port, or leave it out. ") +
      "A server that is embedded in another program, such as HBase's HQuorumPeer, must first be restarted from a zoo.cfg of its own.",
  }),
);
