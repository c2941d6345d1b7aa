/**
 * Decides whether a server's IP address now arrives at another server's host. The server that the address belongs to is its
 * _owner_, and the server at which it arrives is its _holder_.
 *
 * We have tried to log in to every server (`observed-server.ts`). Another server is a _suspect_ if its login has found the owner's
 * address on an interface, or if the owner's login was shown its host key. For the owner old1:
 *
 * | the login to old1                       | suspect | holder                                               |
 * | --------------------------------------- | ------- | ---------------------------------------------------- |
 * | fails                                   | new1    | new1                                                 |
 * | fails                                   | old2    | none: an address may fail over within an ensemble    |
 * | fails, or finds the address             | none    | none                                                 |
 * | does not find the address, as with NAT  | none    | the host at which a test connection arrives          |
 * | arrives at another machine than new1's  | new1    | new1                                                 |
 * | arrives at the same machine as new1's   | new1    | new1 if that machine is really new1, and else none   |
 *
 * The last case arises if SSH dials the moved address, and both machines have the same host key.
 */
import { pathExists } from "./exists";
import {
  hasFoundAddress,
  haveReachedSameMachine,
  isRemoteIpAddress,
  type ObservedServer,
  type SearchOptions,
} from "./observed-server";
import { traceAddress } from "./trace-address";

/** @returns undefined if the address does not count as taken */
export async function findHolder(
  owner: ObservedServer,
  servers: readonly ObservedServer[],
  options: SearchOptions,
): Promise<ObservedServer | undefined> {
  const otherServers = servers.filter((server) => server !== owner);
  if (!hasAddressOfItsOwn(owner, otherServers)) return undefined;

  const suspect = findSuspect(owner, otherServers);
  if (owner.login.outcome !== "succeeded") {
    // The owner's host may be dead, and its floating address may have failed over to a peer in the same ensemble. That is
    // normal and must not prevent a rollback, so only a suspect of the other ensemble counts.
    return suspect?.side === owner.side ? undefined : suspect;
  }
  if (!suspect) {
    const isBehindNat = !hasFoundAddress(owner, owner.recordedIp);
    return isBehindNat ? findHolderBehindNat(owner, otherServers, options) : undefined;
  }
  // The suspect's machine has the owner's address, and is not the machine at which the owner answers.
  if (!haveReachedSameMachine(owner, suspect)) return suspect;
  return (await isMachineOfSuspect(owner, suspect, servers)) ? suspect : undefined;
}

/** A name or a loopback address cannot be taken. Nor can an address that several servers are declared with, as on a shared host. */
function hasAddressOfItsOwn(
  { recordedIp }: ObservedServer,
  otherServers: readonly ObservedServer[],
): boolean {
  return isRemoteIpAddress(recordedIp) && !otherServers.some((server) => server.recordedIp === recordedIp);
}

/**
 * Prefers a suspect of the other ensemble. Suppose that new1 has taken the addresses of both old1 and old2. The login to old2
 * then arrives at new1, so old2 also seems to have the address of old1, although the real holder is new1.
 */
function findSuspect(
  owner: ObservedServer,
  otherServers: readonly ObservedServer[],
): ObservedServer | undefined {
  const suspects = otherServers.filter((server) => isSuspect(server, owner));
  return suspects.find((suspect) => suspect.side !== owner.side) ?? suspects[0];
}

function isSuspect(server: ObservedServer, { login, recordedIp }: ObservedServer): boolean {
  const hasShownItsKey = login.outcome === "met another host" && login.shownHost === server.host.name;
  return hasShownItsKey || hasFoundAddress(server, recordedIp);
}

async function findHolderBehindNat(
  owner: ObservedServer,
  otherServers: readonly ObservedServer[],
  { isStrict }: SearchOptions,
): Promise<ObservedServer | undefined> {
  // A trace needs a port to connect to, and a host does not list the connections to its containers.
  if (owner.clientPort === undefined || owner.inContainers) return undefined;
  const reachableServers = otherServers.filter(({ login }) => login.outcome === "succeeded");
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

  // Otherwise exactly one of the two is a server of the target, and only that one has an `identifyingFile`. If the path exists on
  // the machine, the machine is the target's.
  const identifyingFile = owner.identifyingFile ?? suspect.identifyingFile;
  if (identifyingFile === undefined) return false;
  const machineSide = (await pathExists(suspect.host, identifyingFile)) ? "target" : "source";
  return machineSide === suspect.side;
}
