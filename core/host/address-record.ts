/**
 * Records what the names of a migration's servers resolve to. Operators point the old names at the new hosts after the
 * cutover, and a rollback must still find the old machines.
 *
 * Each host has its own table, because a name may resolve differently in another network, or to loopback on its own host.
 */
import { lookup } from "node:dns/promises";
import { isIP, isIPv4 } from "node:net";
import { z } from "zod";
import { askEach, listEvidence } from "../engine/ask";
import {
  findInHostsFile,
  isLoopback,
  lookUpNames,
  readOwnAddresses,
  selectPreferredAddress,
} from "./addresses";
import type { AddressTable, Connection, Host } from "./contract";
import { avoidTakenAddresses, type TakenAddress } from "./taken-addresses";

const ipAddressSchema = z.string().refine((address) => isIP(address) !== 0);
const addressTableSchema = z.record(z.string(), z.array(ipAddressSchema).readonly()).transform(keepNames);

/** The record is stored on the hosts, so it is validated when it is read back. */
export const addressRecordSchema = z.object({
  /** By a server's `address`: what each name resolved to on that host. */
  tables: z.record(z.string(), addressTableSchema),
  /** By a server's `address`: the names that its /etc/hosts had when the host was first recorded. */
  hostsFiles: z.record(z.string(), z.array(z.string())),
  /** The address that SSH reached under each name. */
  ssh: z.record(z.string(), ipAddressSchema).transform(keepNames),
  /** The names that led elsewhere at the last observation, with their addresses then. A deleted name has none. */
  moved: addressTableSchema,
});

export type AddressRecord = z.output<typeof addressRecordSchema> & {
  /** Observed by each discovery, and never stored. */
  readonly taken?: readonly TakenAddress[];
};

export const EMPTY_ADDRESS_RECORD: AddressRecord = { tables: {}, hostsFiles: {}, ssh: {}, moved: {} };

export interface RecordedNames {
  /** The servers' hosts, and how SSH reaches each. */
  readonly servers: readonly { readonly host: Host; readonly connection: Connection }[];
  /** Further names or addresses, such as those in `server.N` lines. */
  readonly others: readonly string[];
}

/**
 * Resolves the names on every reachable host, and adds what `earlier` lacks. A recorded name keeps its addresses, unless its
 * own machine has got a new one.
 *
 * @param servers their hosts must be opened with `earlier`
 */
export async function updateAddressRecord(
  { servers, others }: RecordedNames,
  earlier = EMPTY_ADDRESS_RECORD,
): Promise<AddressRecord> {
  const connections = servers.map(({ connection }) => connection);
  const all = [...servers.map(({ host }) => host.address), ...connections.map(({ host }) => host), ...others];
  const names = [...new Set(all)].filter((name) => isIP(name) === 0);
  const [views, local] = await Promise.all([
    observeViews(servers, names),
    lookUpDirectConnections(connections),
  ]);
  const renumbered = views.filter((view) => isRenumbered(view, views, earlier)).map(({ address }) => address);
  const [tables, ssh] = [{ ...earlier.tables }, { ...earlier.ssh }];
  const moved: AddressRecord["moved"] = {};

  for (const name of names) {
    const known = renumbered.includes(name) ? [] : listRecordedAddresses(earlier, name);
    for (const { address: host, current } of views) {
      const recorded = earlier.tables[host]?.[name];
      const hasMoved = current[name] ? leadsElsewhere(current[name], known) : recorded !== undefined;
      if (hasMoved) moved[name] ??= current[name] ?? [];
      const addresses = hasMoved ? (recorded ?? known) : current[name];
      if (addresses) tables[host] = { ...tables[host], [name]: addresses };
    }
  }

  for (const { host: name } of connections) {
    const [recorded, current] = [renumbered.includes(name) ? undefined : ssh[name], local.get(name)];
    const onHosts = listRecordedAddresses({ tables }, name);
    // Operators' views may differ, so this one counts only for a name that the hosts do not know.
    if (recorded && onHosts.length === 0 && current?.includes(recorded) === false) moved[name] = current;
    // A jump host cannot be asked, and most likely resolves the name as the servers do.
    const address = recorded ?? selectPreferredAddress(current ?? onHosts);
    if (address !== undefined) ssh[name] = address;
  }
  const listed = Object.fromEntries(views.map(({ address, inHostsFile }) => [address, inHostsFile]));
  return { tables, hostsFiles: { ...listed, ...earlier.hostsFiles }, ssh, moved };
}

/** Lists the addresses that the name had on any host, apart from loopback. */
export function listRecordedAddresses({ tables }: Pick<AddressRecord, "tables">, name: string): string[] {
  const addresses = Object.values(tables).flatMap((table) => table[name] ?? []);
  return [...new Set(addresses)].filter((address) => !isLoopback(address));
}

/**
 * Returns a view of the host that connects to the recorded addresses, and gives them to `resolveNames`.
 *
 * A consumer's host has no table, because a consumer resolves the names in its files by itself. There, only the servers'
 * own addresses are pinned, once they have moved, so that the two ensembles can still be told apart.
 */
export function pinAddresses(host: Host, record: AddressRecord): Host {
  const movedServers = Object.keys(record.moved).filter((name) => Object.hasOwn(record.tables, name));
  const table =
    record.tables[host.address] ??
    Object.fromEntries(movedServers.map((name) => [name, listRecordedAddresses(record, name)]));
  const dial = avoidTakenAddresses(host, record.taken);
  return {
    ...host,
    recordedAddresses: table,
    serverAddresses: Object.fromEntries(
      Object.keys(record.tables).map((name) => [
        name,
        isIP(name) ? [name] : listRecordedAddresses(record, name),
      ]),
    ),
    recordedHostsFile: record.hostsFiles[host.address],
    dial: (port, address = host.address) => dial(port, selectPreferredAddress(table[address]) ?? address),
    withHostLock: (options) => pinAddresses(host.withHostLock(options), record),
  };
}

/** Whether this machine resolves the connection's name, and not a jump host or a ProxyCommand. */
export function isDirectConnection({ proxy, systemSsh }: Connection): boolean {
  return !proxy && !systemSsh?.().isRequired;
}

/** Resolves a name on the machine that runs Pulumi. A name that cannot be resolved has no addresses. */
export async function lookUpLocally(name: string): Promise<string[]> {
  const found = await lookup(name, { all: true }).catch(() => []);
  return found.map(({ address }) => address);
}

/** Drops entries for IP addresses, with which a forged record could redirect a host that is declared by its address. */
function keepNames<Value>(table: Record<string, Value>): Record<string, Value> {
  return Object.fromEntries(Object.entries(table).filter(([name]) => isIP(name) === 0));
}

interface HostView {
  /** The host's `address`. */
  readonly address: string;
  readonly ownAddresses: ReadonlySet<string>;
  readonly current: AddressTable;
  readonly inHostsFile: string[];
}

async function observeViews(
  servers: RecordedNames["servers"],
  names: readonly string[],
): Promise<HostView[]> {
  const views = await askEach(servers, async ({ host }) => {
    const [ownAddresses, current, inHostsFile] = await Promise.all([
      readOwnAddresses(host),
      lookUpNames(host, names),
      findInHostsFile(host, names),
    ]);
    return { address: host.address, ownAddresses, current, inHostsFile };
  });
  return listEvidence(views);
}

/** Leaves out loopback addresses, which lead to a tunnel that only this operator has. */
async function lookUpDirectConnections(connections: readonly Connection[]): Promise<Map<string, string[]>> {
  const named = connections.filter(
    (connection) => isIP(connection.host) === 0 && isDirectConnection(connection),
  );
  const entries = named.map(
    async ({ host }) =>
      [host, (await lookUpLocally(host)).filter((address) => !isLoopback(address))] as const,
  );
  return new Map(await Promise.all(entries));
}

/** Whether the host's name leads to it at a new address, as after a replacement of the machine under the same name. */
function isRenumbered(
  { address: name, ownAddresses }: HostView,
  views: readonly HostView[],
  earlier: AddressRecord,
): boolean {
  const recorded = listRecordedAddresses(earlier, name);
  // A recorded IPv4 address is the one that is dialled, so a new one counts even if the IPv6 address has stayed.
  const isDialled = (address: string) => isIPv4(address) || !recorded.some((known) => isIPv4(known));
  const isOwn = (address: string) => ownAddresses.has(address) && !isLoopback(address) && isDialled(address);
  return !recorded.some(isOwn) && views.some(({ current }) => current[name]?.some(isOwn));
}

function leadsElsewhere(current: readonly string[], known: readonly string[]): boolean {
  return known.length > 0 && current.some((address) => !isLoopback(address) && !known.includes(address));
}
