/**
 * Finds the servers' IP addresses that another server's host has taken over. Operators move the old addresses to the new hosts
 * in order to repoint clients, and what answers there must then not be mistaken for an old server.
 *
 * The server that an address belongs to is its _owner_, and the server at which it arrives now is its _holder_. We log in to
 * every server and read the addresses on its interfaces. Another server is a _suspect_ if it has the owner's address, or if SSH
 * was shown its host key at that address. Note that the login to the owner may itself arrive at the holder, if SSH dials the
 * moved address and both machines have the same host key.
 *
 * Behind NAT, an address is on no interface at all. `trace-address.ts` then finds out where a connection to it arrives.
 */
import { isIP } from "node:net";
import { ask } from "../engine/ask";
import { defineProblem } from "../engine/errors";
import { advise, restoreAddresses } from "../engine/remedy";
import { isLoopback, isSameMachine, readOwnAddresses, toRecordedAddress } from "./addresses";
import { DialFailed, HostIsAnother, type Host } from "./contract";
import { pathExists } from "./exists";
import { normalizeAddress } from "./host-and-port";
import { askUnlessDown } from "./reachable";
import { traceAddress } from "./trace-address";

export interface TakenAddress {
  readonly address: string;
  /** The name of the host that it belongs to. Absent for an address that only the source's `server.N` lines have. */
  readonly owner?: string;
  /** The name of the host at which it arrives now. */
  readonly holder: string;
  /** Whether the owner's SSH login succeeds on the holder, because both are known by the same host key. */
  readonly takesLogin?: boolean;
}

export interface AddressedServer {
  readonly host: Host;
  readonly side: "source" | "target";
  readonly clientPort?: number;
  readonly inContainers?: boolean;
  /** For a server of the target, a path that its installation has created. It tells the machines apart if their keys do not. */
  readonly identifyingFile?: string;
}

interface ObservedServer extends AddressedServer {
  /** The IP address that was recorded for the server. If there is none, this is its `address` as declared, which may be a name. */
  readonly recordedIp: string;
  /** The addresses on the interfaces of the machine at which the login has arrived. Absent if the login has failed. */
  readonly ownAddresses?: ReadonlySet<string>;
  /** Set if the login has failed because SSH was shown the key of this other host. */
  readonly shownHost?: string;
}

interface SearchOptions {
  /**
   * Whether to fail if a host is up but cannot be examined. Otherwise such a host counts as down, so that it cannot hold up a
   * recovery.
   */
  readonly isStrict: boolean;
}

/**
 * Reports only what a host that answers proves, so a host that is down may have taken further addresses.
 * @param sourcePeers the hosts in the source's `server.N` lines
 */
export async function findTakenAddresses(
  servers: readonly AddressedServer[],
  sourcePeers: readonly string[] = [],
  options: SearchOptions = { isStrict: false },
): Promise<TakenAddress[]> {
  const observed = await Promise.all(servers.map((server) => observeServer(server, servers, options)));
  const taken: TakenAddress[] = [];
  // The servers are examined one at a time, because `traceAddress` must not run concurrently.
  for (const owner of observed) {
    const holder = await findHolder(owner, observed, options);
    if (!holder) continue;
    taken.push({
      address: owner.recordedIp,
      owner: owner.host.name,
      holder: holder.host.name,
      takesLogin: isSameMachine(owner.ownAddresses, holder.ownAddresses),
    });
  }
  return [...taken, ...findTakenPeerAddresses(sourcePeers, observed)];
}

async function observeServer(
  server: AddressedServer,
  servers: readonly AddressedServer[],
  { isStrict }: SearchOptions,
): Promise<ObservedServer> {
  const { host } = server;
  // A host may resolve its own name to a loopback address, so the other hosts' records count too.
  const recorded = [server, ...servers].map((recorder) => toRecordedAddress(recorder.host, host.address));
  const recordedIp = normalizeAddress(recorded.find(isRemoteIpAddress) ?? host.address);

  const reading = readOwnAddresses(host);
  const answer = await (isStrict ? askUnlessDown(host, "its IP addresses", reading) : ask(reading));
  if (answer.state === "known") return { ...server, recordedIp, ownAddresses: answer.value };
  if (answer.error instanceof HostIsAnother && !hasSeparateSshAddress(host))
    return { ...server, recordedIp, shownHost: answer.error.shownHost };
  return { ...server, recordedIp };
}

/**
 * Whether SSH is known to dial another address than the server's, for example in a management network. A wrong host key then
 * says nothing about the server's address. If `sshAddress` is absent, as when SSH dials a name, the two count as the same.
 */
function hasSeparateSshAddress({ address, sshAddress }: Host): boolean {
  return sshAddress !== undefined && sshAddress !== address;
}

function isRemoteIpAddress(address: string): boolean {
  return isIP(address) !== 0 && !isLoopback(address);
}

/** Returns the other server at which the owner's address arrives, or undefined if the address does not count as taken. */
async function findHolder(
  owner: ObservedServer,
  servers: readonly ObservedServer[],
  options: SearchOptions,
): Promise<ObservedServer | undefined> {
  const { recordedIp, ownAddresses } = owner;
  const otherServers = servers.filter((server) => server !== owner);
  const isAddressShared = otherServers.some((server) => server.recordedIp === recordedIp);
  if (!isRemoteIpAddress(recordedIp) || isAddressShared) return undefined;

  const suspect = findSuspect(owner, otherServers);
  const hasLoginFailed = ownAddresses === undefined;
  if (hasLoginFailed) {
    // The owner's host may be dead, and its floating address may have failed over to a peer in the same ensemble. That is
    // normal and must not prevent a rollback, so only a suspect of the other ensemble counts.
    return suspect?.side === owner.side ? undefined : suspect;
  }
  if (!suspect) {
    const isBehindNat = !ownAddresses.has(recordedIp);
    return isBehindNat ? findHolderBehindNat(owner, otherServers, options) : undefined;
  }

  const haveLoginsReachedOneMachine = isSameMachine(ownAddresses, suspect.ownAddresses);
  if (!haveLoginsReachedOneMachine) return suspect;
  return (await isMachineOfSuspect(owner, suspect, servers)) ? suspect : undefined;
}

/**
 * Prefers a suspect of the other ensemble. Suppose that new1 has taken the addresses of both old1 and old2. The login to old2
 * then arrives at new1, so old2 also seems to have the address of old1, although the real holder is new1.
 */
function findSuspect(
  { recordedIp, side, shownHost }: ObservedServer,
  otherServers: readonly ObservedServer[],
): ObservedServer | undefined {
  const suspects = otherServers.filter(
    ({ host, ownAddresses }) => host.name === shownHost || ownAddresses?.has(recordedIp),
  );
  return suspects.find((suspect) => suspect.side !== side) ?? suspects[0];
}

async function findHolderBehindNat(
  owner: ObservedServer,
  otherServers: readonly ObservedServer[],
  { isStrict }: SearchOptions,
): Promise<ObservedServer | undefined> {
  // A trace needs a port to connect to, and a host does not list the connections to its containers.
  if (owner.clientPort === undefined || owner.inContainers) return undefined;
  const reachableServers = otherServers.filter(({ ownAddresses }) => ownAddresses !== undefined);
  const candidates = reachableServers.filter(({ side }) => side !== owner.side);
  const trace = { owner, ip: owner.recordedIp, port: owner.clientPort, candidates };
  return traceAddress(trace, { rethrowsFailed: isStrict });
}

/** The logins to the owner and to the suspect have arrived at the same machine. Decides which of the two it really belongs to. */
async function isMachineOfSuspect(
  owner: ObservedServer,
  suspect: ObservedServer,
  servers: readonly ObservedServer[],
): Promise<boolean> {
  // Within one ensemble, the machine is given to the server that is listed first, and the other counts as moved. If both
  // counted as present, a run would try to lock the same machine twice, and wait for itself.
  if (owner.side === suspect.side) return servers.indexOf(suspect) < servers.indexOf(owner);
  // Across the ensembles, the target's installation shows which side the machine is on.
  const identifyingFile = owner.identifyingFile ?? suspect.identifyingFile;
  if (identifyingFile === undefined) return false;
  const machineSide = (await pathExists(suspect.host, identifyingFile)) ? "target" : "source";
  return machineSide === suspect.side;
}

/**
 * The source's `server.N` lines may have further addresses, which no server is declared with. Such an address counts as taken
 * if exactly one host has it on an interface, and that host is the target's.
 */
function findTakenPeerAddresses(
  sourcePeers: readonly string[],
  servers: readonly ObservedServer[],
): TakenAddress[] {
  const taken: TakenAddress[] = [];
  for (const address of sourcePeers.map(normalizeAddress)) {
    if (isLoopback(address) || servers.some((server) => server.recordedIp === address)) continue;
    const [holder, ...furtherHolders] = servers.filter(({ ownAddresses }) => ownAddresses?.has(address));
    if (holder?.side === "target" && furtherHolders.length === 0)
      taken.push({ address, holder: holder.host.name });
  }
  return taken;
}

/** Returns a `dial` that never reaches the holder of a taken address. Its owner reaches its own server on loopback instead. */
export function avoidTakenAddresses(host: Host, taken: readonly TakenAddress[] = []): Host["dial"] {
  return (port, address = host.address) => {
    const entry = taken.find((candidate) => candidate.address === normalizeAddress(address));
    if (!entry) return host.dial(port, address);
    if (entry.owner === host.name) return host.dial(port, "127.0.0.1");
    const reason = `${address} has moved to ${entry.holder}`;
    return Promise.reject(new DialFailed(host.name, "unanswered", { reason, fix: "Move it back." }));
  };
}

export const addressMovedProblem = defineProblem(
  "address-moved",
  ({ address, owner, holder }: TakenAddress) => ({
    where: owner ?? "source",
    message: `its address ${address} now arrives at ${holder}.`,
    ...advise`A rollback or a migration needs it:
    first ${restoreAddresses(`remove ${address} from ${holder}, and move it back to ${owner ?? "its old host"}`)}.`,
  }),
);
