/** Which server takes the clients of which host. If it is down, they are refused, and try their next address. */
import type { FromTo } from "../define-step";
import type { Server } from "../ensemble";
import type { Forwarding } from "./rules";

export function partnerOf({ from, to }: FromTo, name: string): Server {
  const at = from.servers.indexOf(from.server(name));
  return to.servers[at % to.servers.length] as Server;
}

export function forwardingFrom(move: FromTo, name: string): Forwarding {
  const { host, endpoint } = move.from.server(name);
  return {
    host,
    port: endpoint.port,
    to: { address: partnerOf(move, name).address, port: move.to.clientPort },
  };
}
