/**
 * Detects that none of the forwarded addresses leads to a server any more. After a live move, each host of the stopped
 * ensemble (`from`) proxies its client port to one server of the other ensemble (`to`). Such an address works only if the
 * forwarding host is up, its destination serves, and the network connects the two.
 */
import { findReachable } from "../../../host/reachable";
import { hasLeader } from "../../../zookeeper/protocol/srvr";
import { probePort } from "../../../zookeeper/protocol/try-port";
import { listServerNames, type EnsemblePair, type Server } from "../../../zookeeper/server/ensemble";
import { getForwardingDestination } from "../../../zookeeper/server/forwarding-pairs";
import type { MigrationContext } from "../../state/context";
import { findForwardingPair } from "../../state/forwarding";

/** @returns the hosts that are to blame, or none if some address works or nothing is forwarded */
export async function findForwardingOutage(context: Omit<MigrationContext, "args">): Promise<string[]> {
  const pair = findForwardingPair(context);
  if (!pair) return [];
  const workingHosts = await findWorkingHosts(pair);
  const blockingHostsByAddress = await Promise.all(
    pair.from.servers.map((forwarder) => listBlockingHosts(forwarder, pair, workingHosts)),
  );
  const isEveryAddressBlocked = blockingHostsByAddress.every((hosts) => hosts.length > 0);
  return isEveryAddressBlocked ? [...new Set(blockingHostsByAddress.flat())] : [];
}

/** A forwarding host works if SSH reaches it. A destination works if its server has a leader. */
async function findWorkingHosts({ from, to }: EnsemblePair): Promise<ReadonlySet<string>> {
  const [reachableForwarders, statuses] = await Promise.all([
    findReachable(from.servers.map(({ host }) => host)),
    to.status({ quick: true }),
  ]);
  const servingDestinations = listServerNames({ servers: statuses.filter(hasLeader) });
  return new Set([...reachableForwarders, ...servingDestinations]);
}

/** Lists the hosts that keep this forwarder's address from working. A broken link is blamed on the forwarder. */
async function listBlockingHosts(
  forwarder: Server,
  pair: EnsemblePair,
  workingHosts: ReadonlySet<string>,
): Promise<string[]> {
  const destination = getForwardingDestination(pair, forwarder.name);
  const failedHosts = [forwarder.name, destination.name].filter((name) => !workingHosts.has(name));
  if (failedHosts.length > 0) return failedHosts;
  const link = await probePort({
    host: forwarder.host,
    address: destination.address,
    port: pair.to.clientPort,
  });
  return link.kind === "unanswered" ? [forwarder.name] : [];
}
