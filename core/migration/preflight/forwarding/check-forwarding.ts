/**
 * Finds the settings and topologies with which the old hosts cannot forward their client port to the target. Through a
 * forwarded port, the server sees the old host as the client, and the client believes that it talks to the old host. Pure.
 */
import type { ComparedWarning } from "../../../engine/compared-warning";
import type { Problem } from "../../../engine/errors";
import { getKnownValue } from "../../../engine/fact";
import { isAuthProviderKey } from "../../../zookeeper/config/settings";
import { getTargetSettings, locateSetting, type TargetArgs } from "../../../zookeeper/config/target";
import { formatClient, type Client } from "../../../zookeeper/observation/clients";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import type { EnsemblePair } from "../../../zookeeper/server/ensemble";
import { listPortPairs } from "../../../zookeeper/server/forwarding-pairs";
import { warnOfSharedConnectionLimit } from "./connection-limits";

const CLIENT_NAME_VERIFICATION = "ssl.clientHostnameVerification";

/** Refuses a target that compares each client's certificate with the address that it connects from. */
export function checkClientNamesNotVerified(target: TargetArgs): Problem[] {
  if (getTargetSettings(target).get(CLIENT_NAME_VERIFICATION)?.toLowerCase() !== "true") return [];
  return [
    {
      code: "forwarding-client-name-verified",
      where: locateSetting(target, CLIENT_NAME_VERIFICATION),
      message:
        "the target would compare each client's certificate with the client's address. " +
        "With forwardClientPort, every forwarded client would have the address of an old host.",
      fix: "Set forwardClientPort: false, and declare every client under consumers, so that it is given the new addresses.",
    },
  ];
}

/**
 * Warns of the target's features that go by a client's address, and so cannot tell forwarded clients apart: the limit
 * on connections, the audit log and custom authentication providers.
 */
export function warnOfHiddenAddresses(move: EnsemblePair, target: TargetArgs): ComparedWarning[] {
  const warnings = warnOfSharedConnectionLimit(move, target);
  const addressUsers = listAddressUsers(target);
  if (addressUsers.length > 0)
    warnings.push(
      `${addressUsers.join(" and ")} will see the old hosts' addresses instead of those of forwarded clients`,
    );
  return warnings;
}

/** Lists the parts of the target that may use a client's address: the audit log, and custom authentication providers. */
function listAddressUsers(target: TargetArgs): string[] {
  const settings = getTargetSettings(target);
  const users: string[] = [];
  if (settings.get("audit.enable")?.toLowerCase() === "true") users.push("the audit log");
  for (const [key, className] of settings) {
    if (isAuthProviderKey(key) && !className.startsWith("org.apache.zookeeper.")) users.push(key);
  }
  return users;
}

/** Checks where the old servers run, which no setting of the target can change. */
export function checkTopologyAllowsForwarding(source: EnsembleFacts): Problem[] {
  return source.servers
    .filter(({ seen }) => getKnownValue(seen?.config)?.container)
    .map(({ server }) => ({
      code: "forwarding-unsupported",
      where: server.name,
      found: "a server in a container with its own network",
      expected: "for forwardClientPort, an old server that uses its host's network",
      fix: "Run the container in the host's network. Or set forwardClientPort: false, and declare every client under consumers, so that it is given the new addresses.",
    }));
}

/** A plain or TLS port is forwarded only if both ensembles offer that kind of port to other hosts. */
export function checkPortsForwarded(move: EnsemblePair, clients: readonly Client[]): Problem[] {
  const forwardedPorts = listPortPairs(move).map(([port]) => port);
  // Clients are observed on the servers' hosts, so `own` is the server's end of the connection.
  const getServerPort = (client: Client) => client.own.port;
  const unforwarded = clients.filter((client) => !forwardedPorts.includes(getServerPort(client)));
  const portByClient = new Map(unforwarded.map((client) => [formatClient(client), getServerPort(client)]));
  return [...portByClient].map(([where, port]) => ({
    code: "forwarding-port-unmatched",
    where,
    message:
      `a client uses port ${port}, which would not be forwarded. ` +
      "A plaintext or TLS client port is forwarded only if both source and target offer that kind of port to other hosts.",
    fix: "Give the target a client port of the same kind (plaintext or TLS), or switch this client to the kind that both ensembles offer. Then run the same command again.",
  }));
}
