/** What the forwarding proxy knows about its clients. */
import { splitFirstWord, type ScriptOutput } from "../../script";
import type { SocketAddress } from "../../sockets";

export interface ProxiedConnection {
  readonly client: SocketAddress;
  readonly dialled: SocketAddress;
  /** The proxy's end of its own connection, which the destination sees as the client. */
  readonly upstream: SocketAddress;
  /** The time since the last request. Absent if there was none; a four-letter word does not count. */
  readonly secondsAgo?: number;
}

export interface ProxyClients {
  readonly connections: readonly ProxiedConnection[];
  /** The addresses that have sent a request in the last week, and since the proxy started. */
  readonly addresses: readonly { readonly address: string; readonly secondsAgo: number }[];
  /** Set if the host forwards by the NAT rules of an early release (nat.sh). It has no proxy then, and both lists are empty. */
  readonly usesNat?: true;
}

/** Parses the output of `describe_clients` in forwarding-proxy.py. */
export function parseProxyClients(output: ScriptOutput): ProxyClients {
  return {
    connections: output.all("connection").map(parseProxiedConnection),
    addresses: output
      .all("address")
      .map(splitFirstWord)
      .map(([seconds, address]) => ({ address, secondsAgo: Number(seconds) })),
    ...(output.has("nat") && { usesNat: true }),
  };
}

function parseProxiedConnection(line: string): ProxiedConnection {
  const [seconds, client, clientPort, dialled, dialledPort, upstream, upstreamPort] = line.split(" ");
  return {
    client: toSocketAddress(client, clientPort),
    dialled: toSocketAddress(dialled, dialledPort),
    upstream: toSocketAddress(upstream, upstreamPort),
    secondsAgo: seconds === "-" ? undefined : Number(seconds),
  };
}

function toSocketAddress(address: string | undefined, port: string | undefined): SocketAddress {
  // Python appends the interface to a link-local address: `fe80::1%eth0`.
  return { address: address?.split("%")[0] ?? "", port: Number(port) };
}
