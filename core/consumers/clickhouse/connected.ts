/** Finds out which ensemble of the migration some nodes mean, and which one a host is connected to. */
import type { Direction } from "../driver";
import type { Observation } from "../../engine/step";
import type { NamedSides } from "../../journal/originals";
import type { HostAccess } from "../../transports/contract";
import { connectionsOf } from "../../transports/sockets";
import { isLoopback, readOwnAddresses, resolveServers } from "../../zookeeper/named-servers";
import { addressesOf } from "../../zookeeper/side";
import { serversOf, type Node } from "./config-file";

/** The servers of the ensemble that ClickHouse leaves, and of the one that it joins, each as `host:port`. */
export interface SidesArgs {
  readonly from: readonly string[];
  readonly to: readonly string[];
}

export function sidesArgs({ from, to }: Pick<Direction, "from" | "to">): SidesArgs {
  return { from: addressesOf(from), to: addressesOf(to) };
}

/** Stands for every loopback address. */
export const LOOPBACK = "127.0.0.1";

/**
 * Every `host:port` under which a program on that host may know each server: as given, by its addresses, and by
 * {@link LOOPBACK} if it runs on the same host.
 */
export async function aliasesOn(
  host: HostAccess,
  servers: readonly string[],
): Promise<(server: string) => readonly string[]> {
  const [known, own] = await Promise.all([resolveServers(host, servers), readOwnAddresses(host)]);
  return (server) =>
    (known.get(server) ?? [server]).flatMap((one) => {
      const [address, port] = splitServer(one);
      return own.has(address) || isLoopback(address) ? [one, `${LOOPBACK}:${port}`] : [one];
    });
}

export function splitServer(server: string): [host: string, port: string] {
  const colon = server.lastIndexOf(":");
  return [server.slice(0, colon), server.slice(colon + 1)];
}

export type SidesOf = (nodes: readonly Node[]) => NamedSides;

/** @param nodes all that the function will be asked about */
export async function sidesOn(
  host: HostAccess,
  { from, to }: SidesArgs,
  nodes: readonly Node[],
): Promise<SidesOf> {
  const aliasesOf = await aliasesOn(host, [...serversOf(nodes), ...from, ...to]);
  return (some) => {
    const named = new Set(serversOf(some).flatMap(aliasesOf));
    const isNamed = (side: readonly string[]) => side.flatMap(aliasesOf).some((alias) => named.has(alias));
    return { joined: isNamed(to), left: isNamed(from) };
  };
}

/**
 * Done if the host is connected to a server of the side that is joined, and to none of the side that is left. We read
 * the connections in its kernel, since the configuration file proves nothing about the running process.
 * @param uid looks only at the connections of this user
 */
export async function connected(
  host: HostAccess,
  { from, to }: SidesArgs,
  uid?: number,
): Promise<Observation<never> & NamedSides> {
  const [connections, aliasesOf] = await Promise.all([
    connectionsOf(host),
    aliasesOn(host, [...from, ...to]),
  ]);
  const peers = new Set(
    connections
      .filter((one) => uid === undefined || one.uid === uid)
      .map(({ peer }) => `${isLoopback(peer.address) ? LOOPBACK : peer.address}:${peer.port}`),
  );
  const isConnected = (server: string) => aliasesOf(server).some((alias) => peers.has(alias));
  const left = from.filter(isConnected);
  const joined = to.filter(isConnected);
  return {
    done: joined.length > 0 && left.length === 0,
    found: `connected to ${[...joined, ...left].join(", ") || "no ZooKeeper server"}`,
    joined: joined.length > 0,
    left: left.length > 0,
  };
}
