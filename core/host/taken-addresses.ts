/**
 * Deals with servers' IP addresses that another server's host has taken over. Operators move the old addresses to the new hosts
 * in order to repoint clients, and what answers there must then not be mistaken for an old server.
 *
 * The server that an address belongs to is its _owner_, and the server at which it arrives now is its _holder_. This file finds
 * the taken addresses, keeps our own connections away from them, and words the problem for a move that needs one back.
 */
import { defineProblem } from "../engine/errors";
import { advise, restoreAddresses } from "../engine/remedy";
import { findHolder } from "./address-holder";
import { isLoopback } from "./addresses";
import { DialFailed, type Host } from "./contract";
import { normalizeAddress } from "./host-and-port";
import {
  hasFoundAddress,
  haveReachedSameMachine,
  observeServer,
  type AddressedServer,
  type ObservedServer,
  type SearchOptions,
} from "./observed-server";

export interface TakenAddress {
  readonly address: string;
  /** The name of the host that it belongs to. Absent for an address that only the source's `server.N` lines have. */
  readonly owner?: string;
  /** The name of the host at which it arrives now. */
  readonly holder: string;
  /** Whether the owner's SSH login succeeds on the holder, because both are known by the same host key. */
  readonly ownerLoginReachesHolder?: boolean;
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
  // The servers are examined one at a time, because `findHolder` may trace a test connection, and traces would disturb each other.
  for (const owner of observed) {
    const holder = await findHolder(owner, observed, options);
    if (!holder) continue;
    taken.push({
      address: owner.recordedIp,
      owner: owner.host.name,
      holder: holder.host.name,
      ownerLoginReachesHolder: haveReachedSameMachine(owner, holder),
    });
  }
  return [...taken, ...findTakenPeerAddresses(sourcePeers, observed)];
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
    const [holder, ...furtherHolders] = servers.filter((server) => hasFoundAddress(server, address));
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
