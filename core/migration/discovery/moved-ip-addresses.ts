/**
 * Finds the servers' IP addresses that have been moved to other machines, whenever discovery runs after the first move.
 * (`recorded-addresses.ts` does the same for DNS names.)
 *
 * After a migration, operators may give an old host's address to a new host, and what answers there must not be
 * mistaken for the old server. Such an address is called *taken*. `findTakenAddresses` does the search, and this file
 * describes the servers to it. The search has three ways to find the host at which an address arrives now:
 * 1. The address is on that host's interfaces, or SSH is shown that host's key at the address.
 * 2. Behind NAT, a test connection to the address and the `clientPort` appears among that host's sockets. This does not
 *    work for servers `inContainers`, whose connections the host does not list.
 * 3. If two logins arrive at the same machine, an `identifyingFile` that only the target's machines have tells whose it
 *    is.
 */
import type { Connections } from "../../host/contract";
import type { AddressedServer } from "../../host/observed-server";
import { findTakenAddresses, type TakenAddress } from "../../host/taken-addresses";
import type { WrittenMigration } from "../inputs/args";
import type { Discovery } from "../session/process-state";
import { withRuntime } from "../session/runtime";
import { shortenConnectTimeouts } from "../session/short-timeouts";
import { NO_MIGRATION_ID, selectHosts } from "./ensemble-hosts";
import { getIdentifyingFilePath } from "./identifying-file";

/**
 * Does not wait long for hosts that are down.
 * @param saved the values that were discovered before the move
 */
export function observeTakenAddresses(written: WrittenMigration, saved: Discovery): Promise<TakenAddress[]> {
  const options = {
    migration: NO_MIGRATION_ID,
    hosts: [written.source.hosts, written.target.hosts].map(shortenConnectTimeouts),
    addressRecord: saved.target.addressRecord,
  };
  return withRuntime(options, (runtime) => searchTakenAddresses(runtime, written, saved));
}

/** Like {@link observeTakenAddresses}, for a caller that has opened the hosts already. */
export function searchTakenAddresses(
  runtime: Connections,
  written: WrittenMigration,
  saved: Discovery,
): Promise<TakenAddress[]> {
  // The `server.N` lines of the source's zoo.cfg may have further addresses, which can be moved too.
  const sourcePeers = saved.source.peerNames;
  const servers = [
    ...listSourceServers(runtime, written, saved),
    ...listTargetServers(runtime, written, saved),
  ];
  // A strict search fails if a host is up but cannot list its own addresses. Before a move, a strict search follows
  // anyway (`checkNoAddressTaken`). Finalizing has no second search, so this one must be strict.
  return findTakenAddresses(servers, sourcePeers, { isStrict: written.finalized });
}

function listSourceServers(
  runtime: Connections,
  { source }: WrittenMigration,
  saved: Discovery,
): AddressedServer[] {
  const clientPort = source.clientPort ?? saved.source.clientPort;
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
  const identifyingFile = getIdentifyingFilePath(written);
  return selectHosts(runtime, target.hosts).map((host) => ({
    host,
    side: "target",
    clientPort,
    identifyingFile,
  }));
}
