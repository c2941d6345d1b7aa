/**
 * Logs in to a server's host and reads the IP addresses there, so that `taken-addresses.ts` can tell whether an address has been
 * moved to another host. The login may itself arrive at the wrong machine, if SSH dials a moved address.
 */
import { isIP } from "node:net";
import { ask } from "../engine/ask";
import { isLoopback, isSameMachine, readOwnAddresses, toRecordedAddress } from "./addresses";
import { HostIsAnother, type Host } from "./contract";
import { normalizeAddress } from "./host-and-port";
import { askUnlessDown } from "./reachable";

export interface AddressedServer {
  readonly host: Host;
  readonly side: "source" | "target";
  readonly clientPort?: number;
  readonly inContainers?: boolean;
  /** For a server of the target, a path that its installation has created. It tells the machines apart if their keys do not. */
  readonly identifyingFile?: string;
}

export interface ObservedServer extends AddressedServer {
  /** The server's IP address as of the first move. If none was recorded then, this is its declared `address`, which may be a name. */
  readonly recordedIp: string;
  readonly login: Login;
}

type Login =
  /** `machineAddresses` are on the interfaces of whichever machine the login has arrived at. */
  | { readonly outcome: "succeeded"; readonly machineAddresses: ReadonlySet<string> }
  /** At the server's address, SSH was shown the host key of this other declared host. */
  | { readonly outcome: "met another host"; readonly shownHost: string }
  | { readonly outcome: "failed" };

export interface SearchOptions {
  /**
   * Whether to fail if a host is up but cannot be examined. Otherwise such a host counts as down, so that it cannot hold up a
   * recovery.
   */
  readonly isStrict: boolean;
}

/** @param servers all servers of both ensembles */
export async function observeServer(
  server: AddressedServer,
  servers: readonly AddressedServer[],
  options: SearchOptions,
): Promise<ObservedServer> {
  const recordedIp = findRecordedIp(server, servers);
  return { ...server, recordedIp, login: await logIn(server.host, options) };
}

/**
 * Each host has its own record of what the servers' names resolved to at the first move. The server's own host is consulted first,
 * but it may have resolved its own name to a loopback address, and then another host's record is used.
 */
function findRecordedIp(server: AddressedServer, servers: readonly AddressedServer[]): string {
  const { address } = server.host;
  const recordedByHosts = [server, ...servers].map(({ host }) => toRecordedAddress(host, address));
  return normalizeAddress(recordedByHosts.find(isRemoteIpAddress) ?? address);
}

export function isRemoteIpAddress(address: string): boolean {
  return isIP(address) !== 0 && !isLoopback(address);
}

async function logIn(host: Host, { isStrict }: SearchOptions): Promise<Login> {
  const reading = readOwnAddresses(host);
  const answer = await (isStrict ? askUnlessDown(host, "its IP addresses", reading) : ask(reading));
  if (answer.state === "known") return { outcome: "succeeded", machineAddresses: answer.value };
  if (answer.error instanceof HostIsAnother && !hasSeparateSshAddress(host))
    return { outcome: "met another host", shownHost: answer.error.shownHost };
  return { outcome: "failed" };
}

/**
 * Whether SSH is known to dial another address than the server's, for example in a management network. A wrong host key then
 * says nothing about the server's address. If `sshAddress` is absent, as when SSH dials a name, the two count as the same.
 */
function hasSeparateSshAddress({ address, sshAddress }: Host): boolean {
  return sshAddress !== undefined && sshAddress !== address;
}

/** Whether the login to the server has arrived at a machine that has this address on an interface. */
export function hasFoundAddress({ login }: ObservedServer, address: string): boolean {
  return login.outcome === "succeeded" && login.machineAddresses.has(address);
}

export function haveReachedSameMachine(
  { login: first }: ObservedServer,
  { login: second }: ObservedServer,
): boolean {
  if (first.outcome !== "succeeded" || second.outcome !== "succeeded") return false;
  return isSameMachine(first.machineAddresses, second.machineAddresses);
}
