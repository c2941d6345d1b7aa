/** Determines which ensemble a list of servers refers to, and which ensemble a host is connected to. */
import type { Observation } from "../engine/step";
import type { NamedSides } from "../journal/originals";
import type { Host } from "../host/contract";
import { connectionsOf } from "../host/sockets";
import type { Ensemble } from "../zookeeper/server/ensemble";
import { isLoopback, readOwnAddresses, resolveServers, splitServer } from "../host/addresses";

/** The addresses of the ensemble that a consumer leaves (`from`) and of its destination (`to`). */
export type Sides = Readonly<Record<"from" | "to", Pick<Ensemble, "addresses">>>;

/** The canonical form of every loopback address. */
export const LOOPBACK = "127.0.0.1";

/**
 * Returns a function that lists every `host:port` by which a program on `host` may know a server: the given name, its
 * resolved addresses, and {@link LOOPBACK} if the server runs on the same host.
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
 * Returns a function that reports whether a list of servers names `from`, `to`, or both.
 * @param servers every server that will be passed to the returned function. A server without a port matches the ports
 * of both ensembles, because some programs keep the port in a separate setting.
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
 * The observation is done if the host is connected to a server of `to` and to no server of `from`. Connections are read
 * from the kernel, because a configuration file says nothing about the running process.
 * @param uid considers only this user's connections
 * @returns the observation, with the local ports of the connections to `to`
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
