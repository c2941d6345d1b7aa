/**
 * Opens one declared host for `runtime.ts`.
 *
 * During a migration, operators may point a host's DNS name at another machine, or move its IP address there. A later run must
 * still reach the original machine. So the migration keeps an *address record* (`host/address-record.ts`), of which this file
 * uses three parts:
 *
 * | part     | key                                     | value                                                      |
 * | -------- | --------------------------------------- | ---------------------------------------------------------- |
 * | `ssh`    | the name that SSH is configured to dial | the IP address that SSH reached under that name            |
 * | `tables` | the address at which a server is known  | how the servers' names resolved on that server's host      |
 * | `taken`  | (a list)                                | the IP addresses that have moved from one host to another  |
 */
import { isIP } from "node:net";
import { mapValues } from "../../engine/json";
import { pinAddresses, type AddressRecord } from "../../host/address-record";
import type { Host, HostArgs, Hosts } from "../../host/contract";
import { createLostHost } from "../../host/lost-host";
import { shareReads } from "../../host/shared-reads";
import { openHost } from "../../host/ssh";
import { createHostIsAnotherError, isSameHostKey } from "../../host/ssh/host-key";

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

export async function openDeclaredHost(
  name: string,
  args: HostArgs,
  surroundings: HostSurroundings,
): Promise<Host> {
  const { record } = surroundings;
  const impostor = findHostThatTookLogin(name, record);
  if (impostor !== undefined) return createRefusingHost(name, args, impostor);

  const opened = await openAtRecordedAddress(name, args, surroundings);
  // The checks of one phase share what they read from a machine. The cache's key has the address that is actually dialed.
  const dialedConnection = { ...args.connection, host: getSshAddress(args, record) };
  const caching = shareReads(opened, { ...args, connection: dialedConnection });
  // Connections from this host to the servers use the recorded addresses too.
  const host = record ? pinAddresses(caching, record) : caching;
  return { ...host, unrecordedName: findUnrecordedName(args, host, record) };
}

/**
 * If this host's IP address has moved to another host that has the same host key, a login would succeed on the wrong machine.
 * @returns the name of that other host
 */
function findHostThatTookLogin(name: string, record: AddressRecord | undefined): string | undefined {
  const movedAddress = record?.taken?.find(({ owner, takesLogin }) => takesLogin && owner === name);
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
    otherHostKeys: mapValues(otherHosts, (host) => host.connection.hostKey),
    // The ensembles' hosts are listed first, so a recovery does not wait for the logins to a whole fleet.
    queuePosition: Object.keys(hosts).indexOf(name),
    reconnectAttempts: deferrable?.includes(name) ? DEFERRABLE_RECONNECT_ATTEMPTS : undefined,
  });
}

/**
 * Whether the host key identifies the machine, which it does not among clones of one image. The same key at the same address is
 * no clone, but one machine that is declared as a server and as a consumer.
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

function getSshAddress({ connection }: HostArgs, record: AddressRecord | undefined): string {
  return record?.ssh[connection.host] ?? connection.host;
}

/**
 * Returns the DNS name that SSH dials, if the record does not cover this host. Such a name may lead to another machine by now,
 * which the advice mentions if the host cannot be reached.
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
