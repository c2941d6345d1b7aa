/**
 * Finds ports that the old servers keep on a private network, and that the new servers would open on a public address.
 *
 * An old server may bind a port to one private address, with a setting such as `clientPortAddress`. The target inherits
 * that setting, but each new server gets its own `address` as the value. That defaults to the address which SSH dials,
 * and if it is public, the binding no longer protects anything. The user can give the server a private `address`. Or
 * the user lists the setting in `target.notInherited`, which leaves it out, so that the server listens on all addresses
 * by choice.
 *
 * In the comparison of the two ensembles' ports, the binding `own` means that a server listens on one address of its
 * host.
 */
import { BlockList, isIP } from "node:net";
import { askEach, assumeIfUnknown, listEvidence } from "../../../engine/ask";
import type { ComparedWarning } from "../../../engine/compared-warning";
import { filterConcurrently } from "../../../engine/concurrently";
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, setting } from "../../../engine/remedy";
import { resolveNames } from "../../../host/addresses";
import { askUnlessDown } from "../../../host/reachable";
import { ADDRESS_KEYS, isBindable } from "../../../zookeeper/config/open-ports";
import type { Ensemble, Server } from "../../../zookeeper/server/ensemble";
import type { MigrationFacts, ObservedMigration } from "../facts";
import { listQuorumHosts } from "./quorum-network";

/** Refuses client, admin and metrics ports that would become public. */
export async function checkAddressesStayPrivate(move: ObservedMigration): Promise<Problem[]> {
  const addressKeys = listBoundAddressKeys(move);
  const { notInherited } = move.args.target;
  const inheritedKeys = addressKeys.filter((key) => !notInherited.includes(key));
  if (inheritedKeys.length === 0) return [];

  const [publicOldServers, publicNewServers] = await Promise.all([
    selectPublicServers(move.source),
    selectPublicServers(move.target),
  ]);
  const isAlreadyPublic = publicOldServers.length > 0;
  if (isAlreadyPublic) return [];
  const advisedNotInherited = [...new Set([...notInherited, ...addressKeys])];
  return publicNewServers.map((server) => publicAddressProblem(server, advisedNotInherited));
}

/** Lists the address settings, such as `clientPortAddress`, of the ports that both ensembles bind to one address. */
function listBoundAddressKeys({ settings }: ObservedMigration): string[] {
  const addressKeys: string[] = [];
  for (const { source, target } of settings.ports) {
    const isBoundOnBothSides = source.binding === "own" && target.binding === "own";
    if (isBoundOnBothSides && isBindable(target.role)) addressKeys.push(ADDRESS_KEYS[target.role]);
  }
  return addressKeys;
}

/**
 * Warns of a quorum port that would become public. It gives the whole tree to whoever joins, regardless of ACLs, unless
 * the quorum uses SASL or TLS.
 */
export async function warnOfPublicQuorum(move: MigrationFacts): Promise<ComparedWarning[]> {
  if (!doesSourceBindQuorumToOneAddress(move)) return [];
  const publicNewServers = await selectPublicServers(move.target);
  if (publicNewServers.length === 0) return [];
  const isAlreadyPublic = (await resolveOldQuorumAddresses(move)).some(isPublicAddress);
  if (isAlreadyPublic) return [];
  return [
    "the old servers open their quorum and election ports only at private addresses, but the new ones open them at " +
      `${publicNewServers.map(({ address }) => address).join(", ")}. ACLs do not protect these ports. ` +
      "Set target.hosts.NAME.address to a private address before the installation, or restrict them with a firewall",
  ];
}

/**
 * The target's binding does not matter here. Bound or not, a new server's quorum port is open at the server's
 * `address`.
 */
function doesSourceBindQuorumToOneAddress({ settings }: MigrationFacts): boolean {
  const quorumPorts = settings.ports.filter(
    ({ source, target }) => target.role === "quorum" && source.role === "quorum",
  );
  return quorumPorts.some(({ source }) => source.binding === "own");
}

/** Resolves the hosts of the source's `server.N` lines, on each old host that answers. */
async function resolveOldQuorumAddresses({ source, sourceFacts }: MigrationFacts): Promise<string[]> {
  const quorumHosts = listQuorumHosts(sourceFacts);
  const answers = await askEach(source.servers, ({ host }) => resolveNames(host, quorumHosts));
  return listEvidence(answers).flatMap((addressesByName) => [...addressesByName.values()].flat());
}

/** Selects the servers whose `address` is public. Leaves out hosts that are down, which other checks report. */
function selectPublicServers({ servers }: Ensemble): Promise<Server[]> {
  return filterConcurrently(servers, async ({ host, address }) => {
    const answer = await askUnlessDown(host, "its own name", resolveNames(host, [address]));
    const resolved = assumeIfUnknown(answer, undefined)?.get(address) ?? [];
    return resolved.some(isPublicAddress);
  });
}

/** Loopback, and the ranges of RFC 1918, RFC 6598 and RFC 4193. */
const PRIVATE_NETWORKS = new BlockList();
PRIVATE_NETWORKS.addSubnet("127.0.0.0", 8);
PRIVATE_NETWORKS.addSubnet("10.0.0.0", 8);
PRIVATE_NETWORKS.addSubnet("172.16.0.0", 12);
PRIVATE_NETWORKS.addSubnet("192.168.0.0", 16);
PRIVATE_NETWORKS.addSubnet("100.64.0.0", 10);
PRIVATE_NETWORKS.addSubnet("fc00::", 7, "ipv6");
PRIVATE_NETWORKS.addAddress("::1", "ipv6");

function isPublicAddress(address: string): boolean {
  const family = isIP(address);
  return family !== 0 && !PRIVATE_NETWORKS.check(address, family === 6 ? "ipv6" : "ipv4");
}

const publicAddressProblem = defineProblem(
  "address-becomes-public",
  ({ name, address }: Server, keys: readonly string[]) => ({
    where: `target.hosts.${name}.address`,
    message: `the old servers listen only on private addresses, but this server would listen on the public address ${address}.`,
    ...advise`Set it to the host's private address.
      ${OR}To listen on all addresses, set ${setting("target.notInherited", `[${keys.join(", ")}]`)}.`,
  }),
);
