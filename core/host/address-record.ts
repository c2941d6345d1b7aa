/**
 * The _address record_ says what the names of a migration's servers resolved to at its first move. Operators point the old names
 * at the new hosts after the cutover, and a rollback must still find the old machines. This file defines the record and applies
 * it to a host; `update-address-record.ts` fills it.
 *
 * A server's _declared address_ is its `address` in the arguments, which is a name or an IP address. For two servers that are
 * declared as zk1 and zk2, after the name zk2 has been pointed at a new host, the record is:
 *
 *     tables:      { zk1: { zk1: ["127.0.1.1"], zk2: ["10.0.0.2"] },
 *                    zk2: { zk1: ["10.0.0.1"],  zk2: ["10.0.0.2"] } }
 *     hostsFiles:  { zk1: ["zk1"], zk2: [] }
 *     ssh:         { zk1: "10.0.0.1", zk2: "10.0.0.2" }
 *     moved:       { zk2: ["10.0.0.22"] }
 *
 * Each host has its own table, because a name may resolve differently in another network, or to loopback on its own host.
 */
import { isIP } from "node:net";
import { z } from "zod";
import { isLoopback, selectPreferredAddress } from "./addresses";
import type { AddressTable, Host } from "./contract";
import { avoidTakenAddresses, type TakenAddress } from "./taken-addresses";

const ipAddressSchema = z.string().refine((address) => isIP(address) !== 0);
const addressTableSchema = z
  .record(z.string(), z.array(ipAddressSchema).readonly())
  .transform(dropIpAddressKeys);

/** The record is stored on the hosts, so it is validated when it is read back. */
export const addressRecordSchema = z.object({
  /** By a server's declared address: what each name resolved to on that host. */
  tables: z.record(z.string(), addressTableSchema),
  /** By a server's declared address: the names that its /etc/hosts had when the host was first recorded. */
  hostsFiles: z.record(z.string(), z.array(z.string())),
  /** The IP address that SSH reached under each name. */
  ssh: z.record(z.string(), ipAddressSchema).transform(dropIpAddressKeys),
  /** The names that led elsewhere at the last observation, with their IP addresses then. A deleted name has none. */
  moved: addressTableSchema,
});

export type AddressRecord = z.output<typeof addressRecordSchema> & {
  /**
   * The IP addresses that have moved to another server's host. Each discovery observes them anew, and they are never
   * stored.
   */
  readonly taken?: readonly TakenAddress[];
};

export const EMPTY_ADDRESS_RECORD: AddressRecord = { tables: {}, hostsFiles: {}, ssh: {}, moved: {} };

/** Lists the IP addresses that the name had on any host, apart from loopback. */
export function listRecordedAddresses({ tables }: Pick<AddressRecord, "tables">, name: string): string[] {
  const ips = Object.values(tables).flatMap((table) => table[name] ?? []);
  return [...new Set(ips)].filter((ip) => !isLoopback(ip));
}

/** Returns a view of the host that dials the recorded IP address of a name, and that carries the record for `resolveNames`. */
export function pinAddresses(host: Host, record: AddressRecord): Host {
  const ipsByName = record.tables[host.address] ?? buildConsumerTable(record);
  const dial = avoidTakenAddresses(host, record.taken);
  return {
    ...host,
    recordedAddresses: ipsByName,
    serverAddresses: mapServersToIps(record),
    recordedHostsFile: record.hostsFiles[host.address],
    dial: (port, address = host.address) => dial(port, selectPreferredAddress(ipsByName[address]) ?? address),
    withHostLock: (options) => pinAddresses(host.withHostLock(options), record),
  };
}

/**
 * Builds the table for a host that has none in the record, such as a consumer's. A consumer resolves the names in its files by
 * itself, and we must see what it sees, so this table is normally empty. It has only the servers' own names that have moved,
 * because the two ensembles could otherwise not be told apart.
 */
function buildConsumerTable(record: AddressRecord): AddressTable {
  const movedServers = Object.keys(record.moved).filter((name) => Object.hasOwn(record.tables, name));
  return Object.fromEntries(movedServers.map((name) => [name, listRecordedAddresses(record, name)]));
}

/** Returns the IP addresses of each server, by its declared address. */
function mapServersToIps(record: AddressRecord): AddressTable {
  const ipsByServer: Record<string, readonly string[]> = {};
  for (const declaredAddress of Object.keys(record.tables)) {
    const isName = isIP(declaredAddress) === 0;
    ipsByServer[declaredAddress] = isName
      ? listRecordedAddresses(record, declaredAddress)
      : [declaredAddress];
  }
  return ipsByServer;
}

/** Drops entries for IP addresses, with which a forged record could redirect a host that is declared by its address. */
function dropIpAddressKeys<Value>(table: Record<string, Value>): Record<string, Value> {
  return Object.fromEntries(Object.entries(table).filter(([name]) => isIP(name) === 0));
}
