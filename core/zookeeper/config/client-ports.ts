/** The ports on which a server takes clients: `clientPort`, `secureClientPort`, or both. Pure. */
import { z } from "zod";
import { port } from "../../arguments/fields";
import { membersIn, normalId } from "./members";
import { isLoopback } from "../../host/addresses";

/** As a value of `clientPort`: the server has only its TLS port. ZooKeeper itself says that by leaving the line out. */
export const NO_PORT = "none";

export const tlsPortsSchema = z.object({
  securePort: port,
  /** Absent if there is none. */
  plainPort: port.optional(),
  /** Whether the plain port listens on loopback alone. */
  isPlainLocal: z.literal(true).optional(),
});

export interface ClientPorts {
  /** The one that we dial: the plain one, if other hosts can. */
  readonly clientPort: number;
  /** Present if there is a TLS port. */
  readonly tls?: z.output<typeof tlsPortsSchema>;
}

/**
 * From 3.5 on, the plain port may stand in the server's own line instead: `server.1=a:1:2;2181`.
 * @returns undefined if there is no port at all
 */
export function clientPortsIn(entries: ReadonlyMap<string, string>, myid?: string): ClientPorts | undefined {
  const own = membersIn(entries).find(({ id }) => myid !== undefined && id === normalId(myid));
  const [, ownAddress, ownPort] = /;\s*(?:\[?(.*?)\]?:)?(\d+)\s*$/.exec(own?.line ?? "") ?? [];
  const plainPort = Number(entries.get("clientPort") ?? ownPort) || undefined;
  const securePort = Number(entries.get("secureClientPort"));
  if (!securePort) return plainPort ? { clientPort: plainPort } : undefined;
  if (!plainPort) return { clientPort: securePort, tls: { securePort } };
  return isLocal(entries.get("clientPortAddress") ?? ownAddress)
    ? { clientPort: securePort, tls: { securePort, plainPort, isPlainLocal: true } }
    : { clientPort: plainPort, tls: { securePort, plainPort } };
}

/** Whether a port that is bound to that address is closed to other hosts. */
export function isLocal(address: string | undefined): boolean {
  return address !== undefined && isLoopback(address) && /[1a-z]/.test(address);
}

/** The one that we dial comes first. */
export function allPortsOf({ clientPort, tls }: ClientPorts): number[] {
  return [...new Set([clientPort, tls?.securePort ?? [], tls?.plainPort ?? []].flat())];
}

/** Those that other hosts can dial. */
export function openPortsOf({ clientPort, tls }: ClientPorts): Partial<Record<"plain" | "secure", number>> {
  return tls
    ? { plain: tls.isPlainLocal ? undefined : tls.plainPort, secure: tls.securePort }
    : { plain: clientPort };
}

export function usesTls({ clientPort, tls }: ClientPorts): boolean {
  return clientPort === tls?.securePort;
}

/** `2181 and 2281 (TLS)` */
export function formatPorts(ports: ClientPorts): string {
  return allPortsOf(ports)
    .map((one) => (one === ports.tls?.securePort ? `${one} (TLS)` : String(one)))
    .join(" and ");
}
