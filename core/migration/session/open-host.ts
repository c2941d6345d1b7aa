/**
 * Opens one declared host for `runtime.ts`.
 *
 * During a migration, operators may point a host's DNS name at another machine, or move its IP address there. A later run must
 * still reach the original machine. So the migration keeps an *address record* (`host/address-record.ts`), of which this file
 * uses three parts:
 *
 * - `ssh` maps each DNS name that SSH is configured to dial to the IP address that SSH has reached under that name.
 * - `tables` has an entry for each server's host that has been recorded, under the server's address. The entry says what the
 *   servers' names resolved to on that host.
 * - `taken` lists the IP addresses that have moved from one host, their `owner`, to another, their `holder`. If both machines have
 *   the same host key, a login to the owner succeeds on the holder, and the entry has `ownerLoginReachesHolder`.
 */
import { isIP } from "node:net";
import { mapValues } from "../../engine/json";
import { pinAddresses, type AddressRecord } from "../../host/address-record";
import type { Host, HostArgs, Hosts } from "../../host/contract";
import { createLostHost } from "../../host/lost-host";
import { shareReads } from "../../host/shared-reads";
import { openHost } from "../../host/ssh";
import { isSameHostKey } from "../../host/ssh/host-key";
import { createHostIsAnotherError } from "../../host/ssh/host-key-errors";

/**
 * How often a run redials a consumer's host that it can do without. The number is low, because the consumer's writers
 * on the other hosts may be paused meanwhile.
 */
const DEFERRABLE_RECONNECT_ATTEMPTS = 2;

interface HostSurroundings {
  /** All hosts of the operation, including the one to open. */
  readonly hosts: Hosts;
  /** @default every name is resolved anew */
  readonly record?: AddressRecord;
  /** The names of the hosts that a run can do without. @default none */
  readonly deferrable?: readonly string[];
}

/**
 * Returns the SSH connection to a host, wrapped in three layers. From the inside out:
 * 1. A cache, through which the checks of one phase share what they read from the machine.
 * 2. The recorded addresses of the servers, for connections that are made from this host to them.
 * 3. A hint for the error message, in case the host cannot be reached.
 */
export async function openDeclaredHost(
  name: string,
  args: HostArgs,
  surroundings: HostSurroundings,
): Promise<Host> {
  const { record } = surroundings;
  const impostor = findHostThatTookLogin(name, record);
  if (impostor !== undefined) return createRefusingHost(name, args, impostor);

  const sshHost = await openAtRecordedAddress(name, args, surroundings);
  const cachingHost = addReadCache(sshHost, args, record);
  const host = record ? pinAddresses(cachingHost, record) : cachingHost;
  return { ...host, unrecordedName: findUnrecordedName(args, host, record) };
}

/**
 * If this host's IP address has moved to another host that has the same host key, a login would succeed on the wrong machine.
 * @returns the name of that other host
 */
function findHostThatTookLogin(name: string, record: AddressRecord | undefined): string | undefined {
  const movedAddress = record?.taken?.find(
    ({ owner, ownerLoginReachesHolder }) => ownerLoginReachesHolder && owner === name,
  );
  return movedAddress?.holder;
}

/** Returns a host that fails every request, with an error that names the machine at which the login would arrive. */
function createRefusingHost(name: string, { address, connection }: HostArgs, impostor: string): Host {
  const error = createHostIsAnotherError(connection, { name, where: `hosts.${name}.connection` }, impostor);
  return createLostHost(name, address ?? connection.host, error);
}

function openAtRecordedAddress(
  name: string,
  args: HostArgs,
  { hosts, record, deferrable }: HostSurroundings,
): Promise<Host> {
  const otherHosts = Object.fromEntries(Object.entries(hosts).filter(([otherName]) => otherName !== name));
  const recordedSshAddress = record?.ssh[args.connection.host];
  const recorded =
    recordedSshAddress === undefined
      ? undefined
      : {
          address: recordedSshAddress,
          hasUniqueKey: hasUniqueHostKey(args, Object.values(otherHosts), record),
        };
  return openHost(name, args, {
    recorded,
    // If the machine shows an unexpected key, these let the error say which declared host has answered instead.
    otherHostKeys: mapValues(otherHosts, (host) => host.connection.hostKey),
    // The ensembles' hosts are listed first, so a recovery does not wait for the logins to a whole fleet.
    queuePosition: Object.keys(hosts).indexOf(name),
    reconnectAttempts: deferrable?.includes(name) ? DEFERRABLE_RECONNECT_ATTEMPTS : undefined,
  });
}

/**
 * Whether the host key identifies the machine, which it does not among clones of one image. The same key at the same address is
 * no clone, but one machine that is declared as a server and as a consumer.
 *
 * With a unique key, SSH may try the DNS name before the recorded address, because it would notice a wrong machine. That helps an
 * operator whose network differs from that of the operator who made the record.
 */
function hasUniqueHostKey(
  host: HostArgs,
  otherHosts: readonly HostArgs[],
  record: AddressRecord | undefined,
): boolean {
  const { hostKey } = host.connection;
  const isClone = (other: HostArgs) =>
    isSameHostKey(other.connection.hostKey, hostKey) &&
    getSshAddress(other, record) !== getSshAddress(host, record);
  return hostKey !== undefined && !otherHosts.some(isClone);
}

/** The cache tells machines apart by their connection. So it gets the recorded address, and not a name that may have moved. */
function addReadCache(host: Host, args: HostArgs, record: AddressRecord | undefined): Host {
  const connection = { ...args.connection, host: getSshAddress(args, record) };
  return shareReads(host, { ...args, connection });
}

function getSshAddress({ connection }: HostArgs, record: AddressRecord | undefined): string {
  return record?.ssh[connection.host] ?? connection.host;
}

/**
 * Returns the DNS name that SSH dials, if this host has not been recorded. Such a name may lead to another machine by now, which
 * the advice mentions if the host cannot be reached.
 *
 * It is the entry in `tables` that marks a host as recorded. An entry in `ssh` would not do: a recorded host lacks that
 * entry if no address was found for its SSH name, as when only a jump host can resolve the name.
 */
function findUnrecordedName(
  { connection }: HostArgs,
  host: Host,
  record: AddressRecord | undefined,
): string | undefined {
  const isDnsName = isIP(connection.host) === 0;
  const isHostRecorded = record?.tables[host.address] !== undefined;
  return isDnsName && !isHostRecorded ? connection.host : undefined;
}
