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
import { ask, askEach, assumeIfUnknown, listEvidence } from "../../../engine/ask";
import { filterConcurrently } from "../../../engine/concurrently";
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, setting, type Advice } from "../../../engine/remedy";
import { isPublicAddress, PRIVATE_NETWORKS, resolveNames } from "../../../host/addresses";
import { includes, unite, type Ranges } from "../../../host/addresses/ranges";
import { LINK_LOCAL, tryAssumptions } from "../../../host/firewall/port-filter";
import { askUnlessDown } from "../../../host/reachable";
import { ADDRESS_KEYS, isBindable, type OpenPort } from "../../../zookeeper/config/open-ports";
import type { Ensemble, Server } from "../../../zookeeper/server/ensemble";
import type { MigrationFacts, ObservedMigration } from "../facts";
import {
  adviseAcceptingGaps,
  isGapAccepted,
  listEntrances,
  listMemberAddresses,
  readNewFirewalls,
  type Firewall,
} from "./compare-firewalls";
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
 * Refuses a quorum that would become public, unless the new hosts' firewalls keep the public out. Its ports give the whole tree to
 * whoever joins, regardless of ACLs.
 */
export async function checkQuorumStaysPrivate(move: ObservedMigration): Promise<Problem[]> {
  const { target } = move.args;
  const peerPorts = move.settings.ports
    .map((pair) => pair.target)
    .filter((port) => !isBindable(port.role) && !isGapAccepted(target, port));
  if (peerPorts.length === 0 || !doesSourceBindQuorumToOneAddress(move)) return [];
  const publicNewServers = await selectPublicServers(move.target);
  if (publicNewServers.length === 0) return [];
  const isAlreadyPublic = (await resolveOldQuorumAddresses(move)).some(isPublicAddress);
  if (isAlreadyPublic) return [];

  const acceptance = adviseAcceptingGaps(target, peerPorts);
  const answer = await ask(readNewFirewalls(move));
  const firewalls = assumeIfUnknown(answer, []);
  const insiders = unite([PRIVATE_NETWORKS, LINK_LOCAL, listMemberAddresses(firewalls)]);
  const isGuarded = ({ name }: Server) =>
    firewalls.some((firewall) => firewall.name === name && admitsOnly(insiders, firewall, peerPorts));
  return publicNewServers
    .filter((server) => !isGuarded(server))
    .map((server) => publicQuorumProblem(server, acceptance));
}

function admitsOnly(insiders: Ranges, firewall: Firewall, ports: readonly OpenPort[]): boolean {
  const admitted = ports.flatMap((open) =>
    listEntrances(firewall, open).flatMap((entrance) =>
      tryAssumptions((assume) => firewall.admit(entrance, open.port, assume)),
    ),
  );
  return includes(insiders, unite(admitted));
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

const publicAddressProblem = defineProblem(
  "address-becomes-public",
  ({ name, address }: Server, keys: readonly string[]) => ({
    where: `target.hosts.${name}.address`,
    message: `the old servers listen only on private addresses, but this server would listen on the public address ${address}.`,
    ...advise`Set it to the host's private address.
      ${OR}To listen on all addresses, set ${setting("target.notInherited", `[${keys.join(", ")}]`)}.`,
  }),
);

const publicQuorumProblem = defineProblem(
  "quorum-becomes-public",
  ({ name, address }: Server, acceptance: Advice) => ({
    where: `target.hosts.${name}.address`,
    message:
      `the old servers open their quorum and election ports only at private addresses, but this server would open them at the public address ${address}. ` +
      "ACLs do not protect these ports.",
    ...advise`Set it to the host's private address before the installation, or let the host's firewall admit only the new hosts to these ports.
    ${OR}If a security group does that, set ${acceptance}.`,
  }),
);
