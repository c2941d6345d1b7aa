/** Reads the TCP connections of a host from /proc of this machine. See proc_net(5). */
import { readdirSync, readlinkSync } from "node:fs";
import { readTextOrEmpty, tryOrUndefined } from "./processes";

export interface LabSocketAddress {
  readonly address: string;
  readonly port: number;
}

interface Connection {
  readonly local: LabSocketAddress;
  readonly remote: LabSocketAddress;
  /** The socket's identifier, in the form that {@link listProcessSockets} returns. */
  readonly socket: string;
}

const ESTABLISHED = "01";

/** The established connections in the network namespace of `pid`, or an empty list if that process does not exist. */
export function readNamespaceTcpConnections(pid: number | undefined): Connection[] {
  const lines = ["tcp", "tcp6"].flatMap((table) => readTextOrEmpty(`/proc/${pid}/net/${table}`).split("\n"));
  return lines.flatMap((line) => {
    const [, local = "", remote = "", state, ...more] = line.trim().split(/\s+/);
    if (state !== ESTABLISHED) return [];
    return [
      { local: parseSocketAddress(local), remote: parseSocketAddress(remote), socket: `socket:[${more[5]}]` },
    ];
  });
}

/** Returns the identifier of each socket that the process has open, such as `socket:[4711]`. */
export function listProcessSockets(pid: number): string[] {
  const directory = `/proc/${pid}/fd`;
  const files = tryOrUndefined(() => readdirSync(directory)) ?? [];
  const links = files.flatMap((file) => tryOrUndefined(() => readlinkSync(`${directory}/${file}`)) ?? []);
  return links.filter((link) => link.startsWith("socket:"));
}

/**
 * Parses the hexadecimal `ADDRESS:PORT` of /proc/net/tcp. The last four bytes of ADDRESS are the IPv4 address in
 * reverse order.
 */
function parseSocketAddress(text: string): LabSocketAddress {
  const [address = "", port = ""] = text.split(":");
  return { address: Buffer.from(address.slice(-8), "hex").reverse().join("."), port: parseInt(port, 16) };
}
