/**
 * Finds the ports that the old hosts' firewalls restrict, and whose counterparts the new hosts leave open. Only the hosts' own
 * rules can be seen, and a security group may do the same job, so a gap never refuses a migration.
 */
import { ask, askEach } from "../../../engine/ask";
import type { ComparedWarning } from "../../../engine/compared-warning";
import { Refusal } from "../../../engine/errors";
import { groupBy } from "../../../engine/group-by";
import { listRulesScript, restrictsPort } from "../../../host/firewall/port-filter";
import { reportFailureUnlessDown } from "../../../host/reachable";
import { isClientPort, type OpenPort } from "../../../zookeeper/config/open-ports";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import type { MigrationFacts } from "../facts";
import { formatPort, type PortPair } from "../settings/compare-bindings";

export interface FirewallGap {
  /** A clause that names the hosts and ports. */
  readonly description: string;
  readonly hasClientPort: boolean;
}

export async function warnOfUnfilteredPorts(move: MigrationFacts): Promise<ComparedWarning[]> {
  const gaps = await ask(findFirewallGaps(move, move.settings.ports));
  if (gaps.state === "unknown")
    return [
      `${gaps.error.problems[0]?.where}: its firewall rules could not be checked. Make sure that the new hosts admit no client that the old ones keep out`,
    ];
  return gaps.value.map(({ description, hasClientPort }) => {
    // A client port must also admit the old hosts, because the connections that they forward come from their addresses.
    const advice = hasClientPort ? "and admit the old hosts too" : "with the new ports and addresses";
    return `${description}. Add the same rules there, ${advice}`;
  });
}

/**
 * Ports that concern the same hosts share one gap. Leaves out hosts that are down.
 * @param pairs each port of the old servers (`source`), with the port that has the same purpose on the new servers (`target`)
 * @throws Refusal if a host is up, but its rules cannot be listed
 */
export async function findFirewallGaps(
  ensembles: Ensembles,
  pairs: readonly PortPair[],
): Promise<FirewallGap[]> {
  const ports = await listUnfilteredPorts(ensembles, pairs);
  const groups = groupBy(ports, ({ restrictingHosts, openHosts }) =>
    JSON.stringify([restrictingHosts, openHosts]),
  );
  return groups.map(describeGap);
}

type Ensembles = Pick<MigrationFacts, "source" | "target">;

interface UnfilteredPort {
  readonly oldPort: OpenPort;
  readonly newPort: OpenPort;
  /** The old hosts that restrict `oldPort`. */
  readonly restrictingHosts: readonly string[];
  /** The new hosts that admit anyone to `newPort`. */
  readonly openHosts: readonly string[];
}

async function listUnfilteredPorts(
  ensembles: Ensembles,
  pairs: readonly PortPair[],
): Promise<UnfilteredPort[]> {
  const oldFirewalls = await readFirewalls(ensembles.source);
  // A new port that listens only on the loopback interface needs no firewall.
  const exposedPairs = pairs.filter(({ target }) => target.binding !== "loopback");
  const restrictedPairs = exposedPairs.filter(
    ({ source }) => listRestrictingHosts(oldFirewalls, source).length > 0,
  );
  if (restrictedPairs.length === 0) return [];

  const newFirewalls = await readFirewalls(ensembles.target);
  const ports = restrictedPairs.map(({ source: oldPort, target: newPort }) => ({
    oldPort,
    newPort,
    restrictingHosts: listRestrictingHosts(oldFirewalls, oldPort),
    openHosts: listOpenHosts(newFirewalls, newPort),
  }));
  return ports.filter(({ openHosts }) => openHosts.length > 0);
}

/** @param ports ports that all concern the same hosts */
function describeGap(ports: readonly [UnfilteredPort, ...UnfilteredPort[]]): FirewallGap {
  const [{ restrictingHosts, openHosts }] = ports;
  const oldPorts = ports.map(({ oldPort }) => String(oldPort.port));
  const newPorts = ports.map(({ newPort }) => newPort);
  return {
    description:
      `the firewall of ${restrictingHosts.join(", ")} seems to limit who may use ${describePortList(oldPorts)}, ` +
      `but that of ${openHosts.join(", ")} admits anyone to ${describePortList(newPorts.map(formatPort))}`,
    hasClientPort: newPorts.some(isClientPort),
  };
}

interface Firewall {
  readonly hostName: string;
  readonly listing: string;
}

async function readFirewalls({ servers }: Ensemble): Promise<Firewall[]> {
  const answers = await askEach(servers, ({ host }) => host.query(listRulesScript, {}));
  const firewalls: Firewall[] = [];
  for (const [{ name, host }, answer] of answers) {
    if (answer.state === "known") {
      firewalls.push({ hostName: name, listing: answer.value });
      continue;
    }
    const problems = await reportFailureUnlessDown(host, "its firewall rules", answer);
    if (problems.length > 0) throw new Refusal(problems);
  }
  return firewalls;
}

function listRestrictingHosts(firewalls: readonly Firewall[], { port }: OpenPort): string[] {
  return firewalls.filter(({ listing }) => restrictsPort(listing, port)).map(({ hostName }) => hostName);
}

function listOpenHosts(firewalls: readonly Firewall[], { port }: OpenPort): string[] {
  return firewalls.filter(({ listing }) => !restrictsPort(listing, port)).map(({ hostName }) => hostName);
}

function describePortList(ports: readonly string[]): string {
  const distinct = [...new Set(ports)];
  return `${distinct.length === 1 ? "port" : "ports"} ${distinct.join(", ")}`;
}
