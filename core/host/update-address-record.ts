/**
 * Brings the address record (`address-record.ts`) up to date with what the servers' names resolve to now. The record keeps the
 * IP addresses that each name had at first, so that a rollback finds the old machines. A name can change in two ways:
 *
 * - It has _moved_ if it now leads to another machine, or has been deleted. It keeps its recorded IP addresses, and is listed
 *   under `moved`.
 * - It is _renumbered_ if its own machine has got a new IP address, as after a replacement under the same name. The new IP
 *   addresses then replace the recorded ones.
 */
import { isIP, isIPv4 } from "node:net";
import { askEach, listEvidence } from "../engine/ask";
import { requestEach } from "../engine/concurrently";
import { EMPTY_ADDRESS_RECORD, listRecordedAddresses, type AddressRecord } from "./address-record";
import {
  findInHostsFile,
  isLoopback,
  lookUpNames,
  readOwnAddresses,
  selectPreferredAddress,
} from "./addresses";
import type { AddressTable, Connection, Host } from "./contract";
import { isDirectConnection, lookUpLocally } from "./local-lookup";

interface NamesToRecord {
  /**
   * The servers' hosts, and how SSH reaches each. Open these hosts with the earlier record, so that SSH still reaches the
   * original machine if a name has moved.
   */
  readonly servers: readonly { readonly host: Host; readonly connection: Connection }[];
  /** Further names or IP addresses, such as those in `server.N` lines. */
  readonly others: readonly string[];
}

/** How one host resolves the names now. */
interface HostView {
  /** The host's `address` in the arguments, which may be a name. */
  readonly declaredAddress: string;
  /** The IP addresses on its interfaces. */
  readonly ownIps: ReadonlySet<string>;
  /** Lacks the names that the host cannot resolve. */
  readonly ipsByName: AddressTable;
  readonly namesInHostsFile: string[];
}

/** Resolves the names on every reachable host and on this machine, and merges the answers into `earlier`. */
export async function updateAddressRecord(
  { servers, others }: NamesToRecord,
  earlier = EMPTY_ADDRESS_RECORD,
): Promise<AddressRecord> {
  const connections = servers.map(({ connection }) => connection);
  const declaredAddresses = servers.map(({ host }) => host.address);
  const sshNames = connections.map(({ host }) => host);
  const names = [...new Set([...declaredAddresses, ...sshNames, ...others])].filter(isName);
  const [views, localIpsByName] = await Promise.all([
    observeViews(servers, names),
    lookUpDirectConnections(connections),
  ]);
  const renumberedNames = views
    .filter((view) => isRenumbered(view, views, earlier))
    .map(({ declaredAddress }) => declaredAddress);

  const { tables, movedOnHosts } = updateHostTables(earlier, { names, views, renumberedNames });
  const { ssh, movedLocally } = updateSshAddresses(earlier.ssh, {
    sshNames,
    localIpsByName,
    tables,
    renumberedNames,
  });
  // The first observation of a host's /etc/hosts is the one that is kept.
  const hostsFiles = Object.fromEntries(views.map((view) => [view.declaredAddress, view.namesInHostsFile]));
  return {
    tables,
    hostsFiles: { ...hostsFiles, ...earlier.hostsFiles },
    ssh,
    moved: { ...movedOnHosts, ...movedLocally },
  };
}

function isName(address: string): boolean {
  return isIP(address) === 0;
}

/** Leaves out the hosts that do not answer. */
async function observeViews(
  servers: NamesToRecord["servers"],
  names: readonly string[],
): Promise<HostView[]> {
  const views = await askEach(servers, async ({ host }) => {
    const [ownIps, ipsByName, namesInHostsFile] = await Promise.all([
      readOwnAddresses(host),
      lookUpNames(host, names),
      findInHostsFile(host, names),
    ]);
    return { declaredAddress: host.address, ownIps, ipsByName, namesInHostsFile };
  });
  return listEvidence(views);
}

/** Leaves out loopback addresses, which lead to a tunnel that only this operator has. */
async function lookUpDirectConnections(connections: readonly Connection[]): Promise<Map<string, string[]>> {
  const names = connections
    .filter((connection) => isName(connection.host) && isDirectConnection(connection))
    .map(({ host }) => host);
  const lookUp = async (name: string) => (await lookUpLocally(name)).filter((ip) => !isLoopback(ip));
  return new Map(await requestEach(names, lookUp));
}

/** Whether the host has lost the IP address that was recorded for its name, and the name now resolves to its new one. */
function isRenumbered(host: HostView, views: readonly HostView[], earlier: AddressRecord): boolean {
  const name = host.declaredAddress;
  const recordedIps = listRecordedAddresses(earlier, name);
  // IPv4 is dialled in preference to IPv6. So if the record has an IPv4 address, an unchanged IPv6 address does not help.
  const hasRecordedIPv4 = recordedIps.some((ip) => isIPv4(ip));
  const dialableIps = [...host.ownIps].filter((ip) => !isLoopback(ip) && (isIPv4(ip) || !hasRecordedIPv4));

  const currentIps = views.flatMap(({ ipsByName }) => ipsByName[name] ?? []);
  const recordStillLeadsToHost = recordedIps.some((ip) => dialableIps.includes(ip));
  const nameNowLeadsToHost = currentIps.some((ip) => dialableIps.includes(ip));
  return nameNowLeadsToHost && !recordStillLeadsToHost;
}

interface HostLookups {
  readonly names: readonly string[];
  readonly views: readonly HostView[];
  readonly renumberedNames: readonly string[];
}

/** Puts each host's current answers into its table, except for a name that has moved. */
function updateHostTables(earlier: AddressRecord, { names, views, renumberedNames }: HostLookups) {
  const tables = { ...earlier.tables };
  const movedOnHosts: AddressRecord["moved"] = {};
  for (const name of names) {
    const recordedOnAnyHost = listRecordedAddresses(earlier, name);
    const isRenumberedName = renumberedNames.includes(name);
    for (const { declaredAddress, ipsByName } of views) {
      const recordedOnHost = earlier.tables[declaredAddress]?.[name];
      const entry = decideEntry(ipsByName[name], { recordedOnHost, recordedOnAnyHost, isRenumberedName });
      if (entry.state === "unknown") continue;
      if (entry.state === "moved") movedOnHosts[name] ??= entry.movedTo;
      tables[declaredAddress] = { ...tables[declaredAddress], [name]: entry.ips };
    }
  }
  return { tables, movedOnHosts };
}

/** What one host's table gets for one name. */
type TableEntry =
  | { readonly state: "unknown" }
  | { readonly state: "current"; readonly ips: readonly string[] }
  | { readonly state: "moved"; readonly ips: readonly string[]; readonly movedTo: readonly string[] };

interface NameHistory {
  readonly recordedOnHost: readonly string[] | undefined;
  readonly recordedOnAnyHost: readonly string[];
  readonly isRenumberedName: boolean;
}

/** @param currentIps undefined if the host cannot resolve the name now */
function decideEntry(
  currentIps: readonly string[] | undefined,
  { recordedOnHost, recordedOnAnyHost, isRenumberedName }: NameHistory,
): TableEntry {
  if (!currentIps) {
    // If the host knew the name before, the name has been deleted, which counts as a move to no address.
    if (recordedOnHost) return { state: "moved", ips: recordedOnHost, movedTo: [] };
    return { state: "unknown" };
  }
  if (isRenumberedName || !leadsElsewhere(currentIps, recordedOnAnyHost))
    return { state: "current", ips: currentIps };
  return { state: "moved", ips: recordedOnHost ?? recordedOnAnyHost, movedTo: currentIps };
}

function leadsElsewhere(currentIps: readonly string[], recordedIps: readonly string[]): boolean {
  const isNewName = recordedIps.length === 0;
  return !isNewName && currentIps.some((ip) => !isLoopback(ip) && !recordedIps.includes(ip));
}

interface SshLookups {
  /** The `host` of each SSH connection. */
  readonly sshNames: readonly string[];
  /** What those names resolve to on the machine that runs Pulumi. Lacks the names that a jump host resolves. */
  readonly localIpsByName: ReadonlyMap<string, string[]>;
  /** The hosts' tables, already updated. */
  readonly tables: AddressRecord["tables"];
  readonly renumberedNames: readonly string[];
}

/** Chooses the IP address that SSH dials for each name that is new or renumbered, and checks the others for a move. */
function updateSshAddresses(
  earlierSsh: AddressRecord["ssh"],
  { sshNames, localIpsByName, tables, renumberedNames }: SshLookups,
) {
  const ssh = { ...earlierSsh };
  const movedLocally: AddressRecord["moved"] = {};
  for (const name of sshNames) {
    const recordedIp = earlierSsh[name];
    const localIps = localIpsByName.get(name);
    const ipsOnHosts = listRecordedAddresses({ tables }, name);
    if (recordedIp === undefined || renumberedNames.includes(name)) {
      // We cannot ask a jump host how it resolves a name, but it most likely agrees with the servers.
      const chosenIp = selectPreferredAddress(localIps ?? ipsOnHosts);
      if (chosenIp !== undefined) ssh[name] = chosenIp;
      continue;
    }
    // Each operator's machine may resolve a name differently, so the hosts' answers decide whether a name has moved. This
    // machine's answer counts only for a name that the hosts do not know.
    if (ipsOnHosts.length > 0 || !localIps) continue;
    if (!localIps.includes(recordedIp)) movedLocally[name] = localIps;
  }
  return { ssh, movedLocally };
}
