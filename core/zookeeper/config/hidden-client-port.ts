/**
 * Checks that this tool can reach a server's client ports during a live move. While a firewall rule keeps clients out, or a port is
 * forwarded, the tool connects over loopback. That works in two cases:
 * - The port is bound to all addresses, so it also answers at the reserved address.
 * - The port is bound to loopback, and clients use the server's other port. The tool then connects at 127.0.0.1.
 *
 * Any other binding *hides* the port from this tool.
 */
import {
  ADDRESS_KEYS,
  findMainClientPort,
  isBindable,
  isClientPort,
  listOpenPorts,
  type OpenPort,
} from "./open-ports";
import type { Settings } from "./setting-values";

/** @returns the first setting that hides a client port, such as `clientPortAddress`, or undefined if there is none */
export function findKeyThatHidesClientPort(settings: Settings): string | undefined {
  const anyVersion = undefined;
  const clientPorts = listOpenPorts(settings, anyVersion).filter(isClientPort);
  const mainPort = findMainClientPort(clientPorts);
  const hidden = clientPorts.find((port) => !isReachable(port, mainPort));
  return hidden && isBindable(hidden.role) ? ADDRESS_KEYS[hidden.role] : undefined;
}

function isReachable(port: OpenPort, mainPort: OpenPort | undefined): boolean {
  if (port.binding === "all") return true;
  return port.binding === "loopback" && port !== mainPort;
}
