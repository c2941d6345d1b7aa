/**
 * Decides to which server each old host forwards its clients. If that server is down, the clients are disconnected and try
 * their next address.
 */
import { UnknownHost } from "../../engine/errors";
import { getExternalClientPorts } from "../config/client-ports";
import type { EnsemblePair, Server } from "./ensemble";
import type { Forwarding } from "./forwarding-rules";

/** @throws UnknownHost if `from` has no such server, or `to` has no servers, like the source of a finalized migration */
export function getForwardingDestination({ from, to }: EnsemblePair, name: string): Server {
  const index = from.servers.indexOf(from.server(name));
  const destination = to.servers[index % to.servers.length];
  if (!destination) throw new UnknownHost(`the forwarding destination of ${name}`, []);
  return destination;
}

export function buildForwardingSpec(move: EnsemblePair, name: string): Forwarding {
  const { host, endpoint } = move.from.server(name);
  return {
    host,
    port: endpoint.port,
    toAddress: getForwardingDestination(move, name).address,
    pairs: listPortPairs(move),
  };
}

/** Pairs the client ports of the two ensembles: plaintext with plaintext, and TLS with TLS. */
export function listPortPairs({ from, to }: EnsemblePair): Forwarding["pairs"] {
  return (["plain", "secure"] as const).flatMap((kind) => {
    const [fromPort, toPort] = [getExternalClientPorts(from)[kind], getExternalClientPorts(to)[kind]];
    return fromPort && toPort ? [[fromPort, toPort] as const] : [];
  });
}
