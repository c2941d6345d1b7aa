/**
 * For `init`: turns the first login to a host into a `Machine`, with a short name and an entry for the stack file.
 *
 * It also chooses the _service address_, which ZooKeeper's peers and clients dial. The address of the login does not
 * always do, because a server can listen only on an address of its own interfaces, and not on that of a tunnel or on a
 * public address behind NAT.
 */
import type { PlainObject } from "../../core/configuration/connections";
import { isLoopback } from "../../core/host/addresses";
import type { Login } from "./host-logins";
import { withServiceAddress, type Machine } from "./machines";

interface StackSoFar {
  /** The short names of the other machines. */
  readonly takenNames: ReadonlySet<string>;
  /** Whether the `ssh` section of the stack file turns sudo on for all hosts. */
  readonly isSudoShared: boolean;
}

export function buildMachine(login: Login, stack: StackSoFar): Machine {
  const interfaceAddresses = new Set([...login.addresses].filter((ip) => !isLoopback(ip)));
  const machine: Machine = {
    name: chooseShortName(login.hostname, stack.takenNames),
    addresses: interfaceAddresses,
    listenableName: findListenableName(login, interfaceAddresses),
    host: login.host,
    written: buildStackFileEntry(login, stack),
  };
  if (machine.listenableName === undefined) return machine;
  return withServiceAddress(machine, machine.listenableName);
}

/** Takes the first label of the host name, and numbers it if another machine has that name. */
function chooseShortName(hostname: string, takenNames: ReadonlySet<string>): string {
  const firstLabel = /^[A-Za-z0-9][\w-]*/.exec(hostname)?.[0] ?? "host";
  let name = firstLabel;
  for (let number = takenNames.size + 1; takenNames.has(name); number++) name = `${firstLabel}-${number}`;
  return name;
}

/** Returns the name that was asked for, or else the name that SSH has dialled, if it resolves to one of the interfaces. */
function findListenableName(
  { address: askedName, host, resolved }: Login,
  interfaceAddresses: ReadonlySet<string>,
): string | undefined {
  const dialledName = host.connection.host;
  const resolvesToInterface = (name: string) => resolved.get(name)?.some((ip) => interfaceAddresses.has(ip));
  return [askedName, dialledName].find(resolvesToInterface);
}

/** The entry has the host key even if that is in known_hosts, because a colleague or a CI job may not know it. */
function buildStackFileEntry({ address, host }: Login, { isSudoShared }: StackSoFar): PlainObject {
  const connection = { host: address, hostKey: host.connection.hostKey };
  const needsOwnSudo = host.sudo && !isSudoShared;
  return needsOwnSudo ? { connection, sudo: true } : { connection };
}
