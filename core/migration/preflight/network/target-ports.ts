/** Tests the target's ports from the hosts that will need them. */
import { isManaged } from "../../../zookeeper/config/target";
import { testPortConnectivity, type TriedPorts } from "../../../zookeeper/steps/install/try-ports";
import { listConsumerEndpoints } from "../../declared-consumers";
import { memoizePerObservation, type ObservedMigration } from "../facts";

/**
 * Tests the connections among the target's servers, and from the consumers' hosts.
 * @returns the `problems` of the connections that fail, and a line in `untried` for each one that could not be tested
 */
export const probeTargetPorts = memoizePerObservation((migration: ObservedMigration): Promise<TriedPorts> => {
  const { source, target, args, isPreview } = migration;

  // A consumer's host that is down cannot be tested. The move goes on without it, and a later run repoints it.
  const downHosts = migration.consumers.flatMap(({ deferral }) => deferral?.downHosts ?? []);
  const clients = listConsumerEndpoints(migration, "target").filter(
    ({ host }) => !downHosts.includes(host.name),
  );

  // A single new server without consumers has no connection to test. The old hosts then stand in as its clients, to
  // show that it can be reached over the network.
  const isAlone = target.servers.length === 1 && clients.length === 0;
  const oldHosts = isAlone ? source.servers.map(({ host }) => host) : [];

  // In a preview, a target that we manage may not be installed yet. Given the arguments of its installation, the test
  // listens temporarily on the ports that have no server.
  if (isPreview && isManaged(args.target))
    return testPortConnectivity(target, { clients, oldHosts, installation: args.target });
  return testPortConnectivity(target, { clients, oldHosts });
});
