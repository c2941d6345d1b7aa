/**
 * Lists the ports that a server opens, from its settings alone. Each port has a *role*, such as the client port or the election
 * port, and a *binding*, which says on which of the host's addresses the server listens.
 */
import { isLoopbackBinding, isWildcardBinding, NO_PORT } from "./client-ports";
import { parseMembers } from "./members";
import { findExporter } from "./metrics-provider";
import { hasReleaseTrait, type ReleaseTrait } from "./releases";
import { isEnabled, readInteger, type EnsembleSettings, type Settings } from "./setting-values";

export type PortRole = "client" | "TLS" | "quorum" | "election" | "observer" | "metrics" | "admin";

/** From the narrowest to the widest: a loopback address, one other address of the host, or every address. */
const BINDINGS = ["loopback", "own", "all"] as const;
export type Binding = (typeof BINDINGS)[number];

export interface OpenPort {
  readonly role: PortRole;
  readonly port: number;
  readonly binding: Binding;
}

/** As the value of one of the {@link ADDRESS_KEYS}, this stands for each server's own `address`. */
export const OWN_ADDRESS = "own-address";

/** The setting that binds each port. The ports between servers bind the address in their `server.N` line. */
export const ADDRESS_KEYS = {
  client: "clientPortAddress",
  TLS: "secureClientPortAddress",
  metrics: "metricsProvider.httpHost",
  admin: "admin.serverAddress",
} as const;

export type BindableRole = keyof typeof ADDRESS_KEYS;
export const BINDABLE_ROLES = Object.keys(ADDRESS_KEYS) as BindableRole[];

export function isBindable(role: PortRole): role is BindableRole {
  return Object.hasOwn(ADDRESS_KEYS, role);
}

export function isAddressKey(key: string): boolean {
  return BINDABLE_ROLES.some((role) => ADDRESS_KEYS[role] === key);
}

export function isWider(binding: Binding, other: Binding): boolean {
  return BINDINGS.indexOf(binding) > BINDINGS.indexOf(other);
}

export function parseBinding(address: string | undefined): Binding {
  if (isLoopbackBinding(address)) return "loopback";
  return address === undefined || isWildcardBinding(address) ? "all" : "own";
}

/**
 * Lists the ports that a server with these settings opens.
 * @param version if unknown, the server is assumed to read every setting
 */
export function listOpenPorts(settings: Settings, version: string | undefined): OpenPort[] {
  const hasTrait = (trait: ReleaseTrait) => version === undefined || hasReleaseTrait(version, trait);
  const readBinding = (role: BindableRole) => parseBinding(settings.get(ADDRESS_KEYS[role]));
  const ports: OpenPort[] = [];
  if (settings.get("clientPort") !== NO_PORT)
    ports.push({ role: "client", port: Number(settings.get("clientPort")), binding: readBinding("client") });
  if (settings.has("secureClientPort"))
    ports.push({ role: "TLS", port: Number(settings.get("secureClientPort")), binding: readBinding("TLS") });
  ports.push(...listPeerPorts(settings));
  if (hasTrait("metricsProviders") && findExporter(settings)?.includes("Prometheus")) {
    const binding = hasTrait("metricsHost") ? readBinding("metrics") : "all";
    ports.push({ role: "metrics", port: readInteger(settings, "metricsProvider.httpPort"), binding });
  }
  if (hasTrait("adminServer") && isEnabled(settings, "admin.enableServer"))
    ports.push({
      role: "admin",
      port: readInteger(settings, "admin.serverPort"),
      binding: readBinding("admin"),
    });
  return ports;
}

/** Lists the ports of all members, which may differ. A standalone server has none. */
function listPeerPorts(settings: Settings): OpenPort[] {
  const members = parseMembers(settings);
  if (members.length < 2 && isEnabled(settings, "standaloneEnabled")) return [];
  const hasWildcard = members.some(({ hosts }) => hosts.some((host) => parseBinding(host) === "all"));
  const binding = hasWildcard || isEnabled(settings, "quorumListenOnAllIPs") ? "all" : "own";
  const ports: OpenPort[] = [];
  const addPort = (role: PortRole, port: number | undefined) => {
    const isListed = ports.some((open) => open.role === role && open.port === port);
    if (port && !isListed) ports.push({ role, port, binding });
  };
  for (const { quorumPort } of members) addPort("quorum", quorumPort);
  // A member's ports are its quorum port, followed by its election port.
  for (const member of members) addPort("election", member.ports[1]);
  addPort("observer", Number(settings.get("observerMasterPort")));
  return ports;
}

/**
 * Lists each port of an old ensemble once, as the model for the ports of a new ensemble.
 *
 * If the servers bind the same port differently, the result has the middle binding, `own`. The new servers then neither expose a
 * port that some old server restricts, nor hide a port that some old server offers to other hosts.
 */
export function listEnsemblePorts({ servers, version }: EnsembleSettings): OpenPort[] {
  const portsOfAllServers = [...servers.values()].flatMap((settings) => listOpenPorts(settings, version));
  const merged = new Map<string, OpenPort>();
  for (const open of portsOfAllServers) {
    const id = `${open.role} ${open.port}`;
    const earlier = merged.get(id);
    const serversDisagree = earlier !== undefined && earlier.binding !== open.binding;
    merged.set(id, serversDisagree ? { ...open, binding: "own" } : open);
  }
  return [...merged.values()];
}

/** Finds the port that clients use: the plaintext port, unless other hosts can only reach the TLS port. */
export function findMainClientPort(ports: readonly OpenPort[]): OpenPort | undefined {
  const clientPorts = ports.filter(isClientPort);
  return clientPorts.find(({ binding }) => binding !== "loopback") ?? clientPorts[0];
}

export function isClientPort({ role }: OpenPort): boolean {
  return role === "client" || role === "TLS";
}
