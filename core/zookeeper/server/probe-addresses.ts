/**
 * Looks for a server that should be stopped at every address where it could still answer. A server behind NAT may answer only at
 * one of its host's addresses, or only to other hosts.
 */
import { setTimeout as pause } from "node:timers/promises";
import { ask, isConfirmed, RETHROW_FAILED } from "../../engine/ask";
import { isLoopback } from "../../host/addresses";
import type { Endpoint, Host, HostsByName } from "../../host/contract";
import { RESERVED_ADDRESS } from "../protocol/reserved-address";
import { isForwardingActive, readForwardingState } from "./forwarding-rules";
import { probeEndpoint, type ProbeReply } from "./probe-endpoint";

/** How long to wait for an address that stays silent. It is short, because writes may be paused meanwhile. */
export const DEFAULT_PROBE_TIMEOUT_MS = 250;

/**
 * Sends `srvr` concurrently to every known address of the server, from its own host and from two other hosts in case
 * one is down. Unreachable hosts contribute no replies.
 * @param deadline ends the wait for outstanding replies
 */
export async function probeAllAddresses(
  hosts: HostsByName,
  server: Endpoint<Host>,
  deadline: Promise<unknown> = sleepUnreferenced(DEFAULT_PROBE_TIMEOUT_MS),
): Promise<ProbeReply[]> {
  const replies = await probeClientAddresses(hosts, server, deadline);
  // An endpoint has the reserved address, a loopback address that is never forwarded, if its host may forward the client port.
  const mayHostForward = server.address === RESERVED_ADDRESS;
  if (replies.length === 0 || !mayHostForward) return replies;

  // If the host does forward its port, or cannot be asked, the replies may have come from the other ensemble. Then only
  // a reply at the reserved address shows that the host's own server runs.
  const forwarding = await ask(readForwardingState(server), RETHROW_FAILED);
  if (isConfirmed(forwarding, (state) => !isForwardingActive(state))) return replies;
  const reservedReply = await probeEndpoint(server, sleepUnreferenced(DEFAULT_PROBE_TIMEOUT_MS));
  return reservedReply ? [reservedReply] : [];
}

async function probeClientAddresses(
  hosts: HostsByName,
  { host, port }: Endpoint<Host>,
  deadline: Promise<unknown>,
): Promise<ProbeReply[]> {
  const addresses = [...new Set([host.address, host.sshAddress ?? host.address])];
  const fromOwnHost = [...new Set([...addresses, "127.0.0.1", "::1"])].map((address) =>
    probeEndpoint({ host, port, address }, deadline),
  );
  const externalAddresses = addresses.filter((address) => !isLoopback(address));
  const fromNeighbours = listNeighbourHosts(hosts, host.name).flatMap((neighbour) =>
    externalAddresses.map((address) => probeEndpoint({ host: neighbour, port, address }, deadline)),
  );
  const replies = await Promise.all([...fromOwnHost, ...fromNeighbours]);
  return replies.filter((reply) => reply !== undefined);
}

/** Sleeps without keeping the process alive. */
export function sleepUnreferenced(ms: number): Promise<void> {
  return pause(ms, undefined, { ref: false });
}

/**
 * Returns the two adjacent hosts in the list. An ensemble's hosts are listed together, so at least one is a peer if the
 * server has any.
 */
function listNeighbourHosts(hosts: HostsByName, name: string): Host[] {
  const names = hosts.hostNames;
  const index = names.indexOf(name);
  const neighbours = new Set([names.at(index - 1), names[(index + 1) % names.length]]);
  return [...neighbours]
    .filter((neighbour) => neighbour !== undefined)
    .filter((neighbour) => neighbour !== name)
    .map((neighbour) => hosts.host(neighbour));
}
