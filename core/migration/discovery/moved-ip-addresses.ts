/**
 * Copes with IP addresses that are moved to other machines. After a migration, operators may give an old host's address
 * to a new host, and what answers there must not be mistaken for the old server. Such an address is called *taken*
 * (`host/taken-addresses.ts`). `recorded-addresses.ts` deals with DNS names that are moved.
 *
 * If the logins of an old and a new host arrive at the same machine, an *identifying file*, which only the target's
 * hosts have, tells whose machine it is. On a managed target, that is the file of discovered values which its
 * installation has written. Nothing is installed on an existing target, so the move writes an empty file of that kind
 * there.
 */
import type { Connections } from "../../host/contract";
import { findTakenAddresses, type AddressedServer, type TakenAddress } from "../../host/taken-addresses";
import { getDiscoveredPath, removeDiscovered, writeDiscovered } from "../../journal/discovered";
import { getEnsembleId } from "../../zookeeper/config/args";
import { isManaged } from "../../zookeeper/config/target";
import type { WrittenMigration } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";
import type { Discovery } from "../session/process-state";
import { withRuntime } from "../session/runtime";
import { shortenConnectTimeouts } from "../session/short-timeouts";
import { NO_MIGRATION_ID, selectHosts } from "./ensemble-hosts";

/**
 * Finds the IP addresses that have moved to another host since `saved` was discovered. Does not wait long for hosts
 * that are down.
 *
 * When finalizing, this fails if a host cannot list its own addresses. A move can tolerate that, because it checks the
 * addresses again later, but finalizing does not.
 */
export function observeTakenAddresses(written: WrittenMigration, saved: Discovery): Promise<TakenAddress[]> {
  const options = {
    migration: NO_MIGRATION_ID,
    hosts: [written.source.hosts, written.target.hosts].map(shortenConnectTimeouts),
    addressRecord: saved.target.addressRecord,
  };
  // The `server.N` lines of the source's zoo.cfg may have further addresses, which can be moved too.
  const sourcePeers = saved.source.peerNames;
  return withRuntime(options, (runtime) => {
    const servers = [
      ...listSourceServers(runtime, written, saved),
      ...listTargetServers(runtime, written, saved),
    ];
    return findTakenAddresses(servers, sourcePeers, { isStrict: written.finalized });
  });
}

function listSourceServers(
  runtime: Connections,
  { source }: WrittenMigration,
  saved: Discovery,
): AddressedServer[] {
  const clientPort = source.clientPort ?? saved.source.clientPort;
  // The search may trace a connection to the client port, which does not work if the servers run in containers.
  const { inContainers } = saved.source;
  return selectHosts(runtime, source.hosts).map((host) => ({
    host,
    side: "source",
    clientPort,
    inContainers,
  }));
}

function listTargetServers(
  runtime: Connections,
  written: WrittenMigration,
  saved: Discovery,
): AddressedServer[] {
  const { target } = written;
  const clientPort = target.clientPort ?? saved.target.clientPort;
  const identifyingFile = getDiscoveredPath(getIdentifyingFileId(written));
  return selectHosts(runtime, target.hosts).map((host) => ({
    host,
    side: "target",
    clientPort,
    installedPath: identifyingFile,
  }));
}

/** Writes the empty identifying file on each host of an existing target. */
export function writeIdentifyingFiles(runtime: Connections, args: WrittenMigration): Promise<void> {
  return writeDiscovered(selectHosts(runtime, args.target.hosts), getIdOnExistingTarget(args), {});
}

export function deleteIdentifyingFiles(runtime: Connections, args: WrittenMigration): Promise<void> {
  return removeDiscovered(selectHosts(runtime, args.target.hosts), getIdOnExistingTarget(args));
}

function getIdentifyingFileId(written: WrittenMigration): string {
  return isManaged(written.target) ? getEnsembleId(written.target) : getIdOnExistingTarget(written);
}

/**
 * The file is written with the completed arguments, but looked for with those that the user has written. Only the
 * former have `predecessors` (`ids.ts`), so the id leaves it out.
 */
function getIdOnExistingTarget({ source, target }: WrittenMigration): string {
  return `target-of-${getMigrationId({ source, target: { ...target, predecessors: undefined } })}`;
}
