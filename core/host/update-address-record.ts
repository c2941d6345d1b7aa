/**
 * Brings the address record (`address-record.ts`) up to date with what the servers' names resolve to now. The record keeps the
 * IP addresses that each name had at first, so that a rollback finds the old machines. A name can change in two ways:
 *
 * - It has _moved_ if it now leads to another machine, or has been deleted. It keeps its recorded IP addresses.
 * - It is _renumbered_ if its own machine has got a new IP address, as after a replacement under the same name. The new IP
 *   addresses then replace the recorded ones.
 *
 * If zk2 has moved to 10.0.0.22, and zk3 is renumbered to 10.0.0.33, the record changes like this:
 *
 * | field        | meaning                              | before                             | after                               |
 * | ------------ | ------------------------------------ | ---------------------------------- | ----------------------------------- |
 * | `tables.zk1` | what the host zk1 resolves names to  | zk2: [10.0.0.2], zk3: [10.0.0.3]   | zk2: [10.0.0.2], zk3: [10.0.0.33]   |
 * | `ssh`        | the IP address that SSH dials        | zk2: 10.0.0.2, zk3: 10.0.0.3       | zk2: 10.0.0.2, zk3: 10.0.0.33       |
 * | `moved`      | where the moved names lead now       |                                    | zk2: [10.0.0.22]                    |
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
import { updateHostTables } from "./update-host-tables";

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
  const sshLookups = { sshNames, localIpsByName, tables, renumberedNames };
  const ssh = { ...earlier.ssh, ...chooseNewSshAddresses(earlier.ssh, sshLookups) };
  const movedLocally = findLocallyMovedNames(earlier.ssh, sshLookups);
  // The record also has the names in each host's /etc/hosts. The first observation is the one that is kept.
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
function isRenumbered(view: HostView, allViews: readonly HostView[], earlier: AddressRecord): boolean {
  const name = view.declaredAddress;
  const recordedIps = listRecordedAddresses(earlier, name);
  const currentIps = allViews.flatMap(({ ipsByName }) => ipsByName[name] ?? []);
  const ipsOfHost = listDialableIps(view, recordedIps);
  const recordStillLeadsToHost = recordedIps.some((ip) => ipsOfHost.includes(ip));
  const nameNowLeadsToHost = currentIps.some((ip) => ipsOfHost.includes(ip));
  return nameNowLeadsToHost && !recordStillLeadsToHost;
}

/**
 * Lists the host's own IP addresses at which we might dial it. If the record has an IPv4 address, we dial only IPv4. A host that has
 * lost that address is then out of reach, even if it has kept its IPv6 address.
 */
function listDialableIps({ ownIps }: HostView, recordedIps: readonly string[]): string[] {
  const remoteIps = [...ownIps].filter((ip) => !isLoopback(ip));
  const dialsIPv4 = recordedIps.some((ip) => isIPv4(ip));
  return dialsIPv4 ? remoteIps.filter((ip) => isIPv4(ip)) : remoteIps;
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

/** Chooses the IP address that SSH dials for each name that is new or renumbered. */
function chooseNewSshAddresses(
  earlierSsh: AddressRecord["ssh"],
  { sshNames, localIpsByName, tables, renumberedNames }: SshLookups,
): AddressRecord["ssh"] {
  const chosen: AddressRecord["ssh"] = {};
  const namesToChoose = sshNames.filter(
    (name) => earlierSsh[name] === undefined || renumberedNames.includes(name),
  );
  for (const name of namesToChoose) {
    // We cannot ask a jump host how it resolves a name, but it most likely agrees with the servers.
    const ip = selectPreferredAddress(localIpsByName.get(name) ?? listRecordedAddresses({ tables }, name));
    if (ip !== undefined) chosen[name] = ip;
  }
  return chosen;
}

/**
 * Finds the moved names among those that only this machine knows. Each operator's machine may resolve a name differently, so for a
 * name that the hosts know, their answers alone decide whether it has moved.
 */
function findLocallyMovedNames(
  earlierSsh: AddressRecord["ssh"],
  { sshNames, localIpsByName, tables, renumberedNames }: SshLookups,
): AddressRecord["moved"] {
  const moved: AddressRecord["moved"] = {};
  for (const name of sshNames) {
    const localIps = localIpsByName.get(name);
    if (!localIps) continue;
    const recordedIp = earlierSsh[name];
    const leadsElsewhere = recordedIp !== undefined && !localIps.includes(recordedIp);
    const isKnownToHosts = listRecordedAddresses({ tables }, name).length > 0;
    if (leadsElsewhere && !isKnownToHosts && !renumberedNames.includes(name)) moved[name] = localIps;
  }
  return moved;
}
