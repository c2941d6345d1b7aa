/** Finds out which ensemble of the migration some servers mean, and which one a host is connected to. */
import type { Observation } from "../engine/step";
import type { NamedSides } from "../journal/originals";
import type { Host } from "../host/contract";
import { connectionsOf } from "../host/sockets";
import type { Ensemble } from "../zookeeper/server/ensemble";
import { isLoopback, readOwnAddresses, resolveServers, splitServer } from "../host/addresses";

/** The ensemble that a consumer leaves, and the one that it joins. */
export type Sides = Readonly<Record<"from" | "to", Pick<Ensemble, "addresses">>>;

/** Stands for every loopback address. */
export const LOOPBACK = "127.0.0.1";

/**
 * Every `host:port` under which a program on that host may know each server: as given, by its addresses, and by
 * {@link LOOPBACK} if it runs on the same host.
 */
export async function aliasesOn(
  host: Host,
  servers: readonly string[],
): Promise<(server: string) => readonly string[]> {
  const [known, own] = await Promise.all([resolveServers(host, servers), readOwnAddresses(host)]);
  return (server) =>
    (known.get(server) ?? [server]).flatMap((one) => {
      const [address, port] = splitServer(one);
      return own.has(address) || isLoopback(address) ? [one, `${LOOPBACK}:${port}`] : [one];
    });
}

/**
 * @param servers all that the function will be asked about. One without a port counts with either ensemble's: its
 * program has the port in another setting.
 */
export async function sidesOn(
  host: Host,
  { from: { addresses: from }, to: { addresses: to } }: Sides,
  servers: readonly string[],
): Promise<(some: readonly string[]) => NamedSides> {
  const ports = [...new Set([...from, ...to].map((server) => splitServer(server)[1]))];
  const withPort = (server: string) =>
    /:\d+$/.test(server) ? [server] : ports.map((port) => `${server}:${port}`);
  const aliasesOf = await aliasesOn(host, [...servers.flatMap(withPort), ...from, ...to]);
  return (some) => {
    const named = new Set(some.flatMap(withPort).flatMap(aliasesOf));
    const isNamed = (side: readonly string[]) => side.flatMap(aliasesOf).some((alias) => named.has(alias));
    return { isTo: isNamed(to), isFrom: isNamed(from) };
  };
}

/**
 * Done if the host is connected to a server of the side that is joined, and to none of the side that is left. We read
 * the connections in its kernel, since the configuration file says nothing about the running process.
 * @param uid looks only at the connections of this user
 * @returns also the host's own ports of the connections to `to`
 */
export async function connected(
  host: Host,
  { from: { addresses: from }, to: { addresses: to } }: Sides,
  uid?: number,
): Promise<Observation<never> & NamedSides & { readonly ports: readonly number[] }> {
  const [connections, aliasesOf] = await Promise.all([
    connectionsOf(host),
    aliasesOn(host, [...from, ...to]),
  ]);
  const own = connections.filter((one) => uid === undefined || one.uid === uid);
  const connectionsTo = (server: string) =>
    own.filter(({ peer }) =>
      aliasesOf(server).includes(`${isLoopback(peer.address) ? LOOPBACK : peer.address}:${peer.port}`),
    );
  const isConnected = (server: string) => connectionsTo(server).length > 0;
  const onFrom = from.filter(isConnected);
  const onTo = to.filter(isConnected);
  return {
    done: onTo.length > 0 && onFrom.length === 0,
    found: `connected to ${[...onTo, ...onFrom].join(", ") || "no ZooKeeper server"}`,
    isTo: onTo.length > 0,
    isFrom: onFrom.length > 0,
    ports: onTo.flatMap(connectionsTo).map((one) => one.own.port),
  };
}
