/**
 * Decides to which server each old host forwards its clients. If that server is down, the clients are refused and try
 * their next address.
 */
import type { Server, FromTo } from "./ensemble";
import type { Forwarding } from "./forwarding-rules";
import { openPortsOf } from "../config/client-ports";

export function partnerOf({ from, to }: FromTo, name: string): Server {
  const at = from.servers.indexOf(from.server(name));
  return to.servers[at % to.servers.length] as Server;
}

export function forwardingFrom(move: FromTo, name: string): Forwarding {
  const { host, endpoint } = move.from.server(name);
  return { host, port: endpoint.port, toAddress: partnerOf(move, name).address, pairs: portPairsOf(move) };
}

/** Pairs the client ports of the two ensembles: plaintext with plaintext, and TLS with TLS. */
export function portPairsOf({ from, to }: FromTo): Forwarding["pairs"] {
  return (["plain", "secure"] as const).flatMap((kind) => {
    const [left, joined] = [openPortsOf(from)[kind], openPortsOf(to)[kind]];
    return left && joined ? [[left, joined] as const] : [];
  });
}
