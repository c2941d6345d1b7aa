/**
 * The scripts that forward a port to another host through a local proxy.
 *
 * ```
 * client ──► PREROUTING: TPROXY ──► the host's own INPUT rules ──► proxy, unprivileged ──► destination
 * ```
 *
 * TPROXY hands a packet to the proxy's socket without rewriting it. The host's own rules therefore see the real client
 * and port, no routing is needed, and the host's server can keep listening on the port, as it must during a rollback.
 *
 * A second rule gives a firewall mark to the packets that are about to reach the proxy's socket, so that they pass
 * our rules that close the port. It never changes a mark that the host has set, and `../marks.ts` chooses one that the
 * host does not use.
 *
 * The proxy starts before the write pause, so that beginning to forward only adds a jump to the rules. A keeper process restores the
 * proxy and the rules within a second after a crash or a firewall reload and, with systemd, after a reboot. It also replaces
 * a proxy that hangs.
 */
import { join } from "node:path";
import { defineScript, readShellText, renderCommand, splitFirstWord, type ScriptOutput } from "../../script";
import type { SocketAddress } from "../../sockets";
import { PROXIED_MARK } from "../ruleset";

export type ForwardingParams = ReturnType<typeof getProxyParams> & {
  /** Identifies the forwarding on its host. */
  readonly port: number;
  /** The directory for the files that must survive a reboot. */
  readonly stateFolder: string;
  /** The loopback address at which this tool reaches the host's own server. It is never forwarded. */
  readonly reservedAddress: string;
};

export type DestinationParams = ForwardingParams & {
  readonly toAddress: string;
  /** The forwarded ports as `local:destination` pairs, such as `2181:2181 2281:2281`. */
  readonly portPairs: string;
  /** The address that is forwarded, besides 127.0.0.1, if it is unknown where the server has listened. */
  readonly ownAddress: string;
  /** See `limits.ts`. A running proxy applies a change within two seconds. */
  readonly limits: string;
  /** The firewall mark for a forwarding that is being set up. @default the recorded one, or {@link PROXIED_MARK} */
  readonly chosenMark?: string;
};

/**
 * How a port is forwarded. The keeper is the process that keeps the proxy and the rules in place.
 * - `kept`: forwarding works. The rules lead to a proxy that answers, and a keeper runs.
 * - `unkept`: the files or the rules say that the port is forwarded, but some other part is missing.
 * - `left`: new connections are not forwarded, but some part is left on the host, or the firewall cannot be listed.
 * - `none`: there is no trace of a forwarding.
 */
export type ForwardingState = "kept" | "unkept" | "left" | "none";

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
}

/** `listeningOn` lists the server's endpoints, such as `0.0.0.0/2181 ::/2181`. */
export const prepareForwardingScript = defineScript<DestinationParams & { listeningOn: string }>(
  __dirname,
  "prepare-forwarding.sh",
);
export const beginForwardingScript = defineScript<DestinationParams & { keepsDestination?: boolean }>(
  __dirname,
  "begin-forwarding.sh",
);
export const tryForwardingScript = defineScript<DestinationParams>(__dirname, "try-forwarding.sh");
/** Expects {@link renderKeeper} on standard input. */
export const startKeeperScript = defineScript<ForwardingParams>(__dirname, "start-keeper.sh");
export const stopForwardingScript = defineScript<ForwardingParams & { keepsConnections?: boolean }>(
  __dirname,
  "stop-forwarding.sh",
);
export const closeForwardedConnectionsScript = defineScript<ForwardingParams>(
  __dirname,
  "close-forwarded-connections.sh",
);
export const removeForwardingScript = defineScript<ForwardingParams>(__dirname, "remove-forwarding.sh");

export const readForwardingStateScript = defineScript<ForwardingParams>(
  __dirname,
  "read-forwarding-state.sh",
  { isShared: true },
).returning((output) => output.first("state") as ForwardingState);

export const listForwardedClientsScript = defineScript<ForwardingParams>(
  __dirname,
  "list-forwarded-clients.sh",
).returning(parseProxyClients);

export const findBridgedPeersScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "find-bridged-peers.sh",
).returning((output) =>
  output
    .all("bridged")
    .map(splitFirstWord)
    .map(([peer, bridge]) => ({ peer, bridge })),
);

export const hasSystemdScript = defineScript(__dirname, "has-systemd.sh", { isShared: true }).returning(
  (output) => output.has("systemd"),
);

const keeperScript = defineScript<ForwardingParams>(__dirname, "keeper.sh");

/** The keeper as a self-contained file, which runs without arguments. */
export function renderKeeper(params: ForwardingParams): string {
  return `${renderCommand(keeperScript, params)}\n`;
}

export function getProxyParams() {
  return { proxyProgram: readShellText(join(__dirname, "forwarding-proxy.py")), defaultMark: PROXIED_MARK };
}

/** Whether this is the command line of the proxy, whose connections are really those of its clients. */
export function isProxyCommand(args: readonly string[]): boolean {
  // proxy.sh runs `PYTHON -E -S forwarding-proxy.py …`.
  return args[3] === "forwarding-proxy.py";
}

/** Parses the output of `describe_clients` in forwarding-proxy.py. */
function parseProxyClients(output: ScriptOutput): ProxyClients {
  return {
    connections: output.all("connection").map(parseProxiedConnection),
    addresses: output
      .all("address")
      .map(splitFirstWord)
      .map(([seconds, address]) => ({ address, secondsAgo: Number(seconds) })),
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
