/**
 * The machines that `init` has logged in to. Each machine is registered once and gets one short name, whatever its roles
 * and however many addresses lead to it.
 *
 * The registry also remembers how far each machine is trusted. A _stranger_ is a host that the operator has not named:
 * `init` has learned of it from ZooKeeper's clients or from zoo.cfg, which an attacker may control. A stranger whose host
 * key nobody has confirmed is _unverified_, and must never get the sudo password. `host-logins.ts` decides that at the login.
 */
import type { PlainObject } from "../../core/configuration/connections";
import { askEach, type FailedRequest } from "../../core/engine/ask";
import { defineProblem, Refusal } from "../../core/engine/errors";
import { isLoopback } from "../../core/host/addresses";
import { SudoNeedsPassword } from "../../core/host/contract";
import { HostLogins, type Login, type Trust } from "./host-logins";
import { withServiceAddress, type Machine } from "./machines";
import type { OperatorPrompt } from "./operator";

interface Entry {
  readonly machine: Machine;
  trust: Trust;
}

export class MachineRegistry {
  private readonly entries: Entry[] = [];
  private readonly logins: HostLogins;
  /** Whether the `ssh` section turns sudo on for all hosts. */
  private readonly isSudoShared: boolean;

  /** @param ssh the `ssh` section of the stack file */
  constructor({ sudo, ...sharedLogin }: PlainObject, operator: OperatorPrompt) {
    this.logins = new HostLogins(sharedLogin, operator);
    this.isSudoShared = Boolean(sudo);
  }

  /** Set once a host's sudo has asked for a password. */
  get sudoPassword(): string | undefined {
    return this.logins.sudoPassword;
  }

  /** @throws Refusal that names every host with an unknown key on which no SSH server answers, as after a typo */
  requireSshServers(addresses: readonly string[]): Promise<void> {
    return this.logins.requireSshServers(addresses);
  }

  /**
   * Returns the machine at an address, and logs in to it unless it is registered already.
   * @param address a destination as `ssh` accepts it
   * @param role what the host is, for the question about its key: `a new host`
   * @throws MigrationError if the login fails
   */
  async logInAndRegister(address: string, role: string, { isStranger = false } = {}): Promise<Machine> {
    // A stranger can report any address as its own. So if the operator has named the address, a stranger's claim to it
    // does not count, and the address gets a login of its own.
    const registered = isStranger ? this.findMachine(address) : this.findNamedMachine(address);
    return registered ?? this.register(await this.logins.logIn(address, role, { isStranger }));
  }

  /**
   * Logs in to a member that a server's configuration names.
   * @throws Refusal if its sudo asks for the password, but nobody has confirmed its key
   */
  logInToMember(address: string): Promise<Machine> {
    return this.logInAndRegister(address, "an old server", { isStranger: true }).catch((error: unknown) => {
      throw error instanceof SudoNeedsPassword ? new Refusal([memberUnverifiedProblem(address)]) : error;
    });
  }

  /**
   * Logs in to all hosts that are connected to the old servers, at the same time.
   * @param onProgress gets the number of hosts that have been tried, as `37 of 150`
   * @returns the machines, and by address the logins that have failed
   */
  async logInToClients(
    addresses: readonly string[],
    onProgress: (tried: string) => void,
  ): Promise<{ readonly machines: Machine[]; readonly failures: ReadonlyMap<string, FailedRequest> }> {
    const newAddresses = addresses.filter((address) => !this.findMachine(address));
    let triedCount = 0;
    const reportAttempt = () => onProgress(`${++triedCount} of ${newAddresses.length}`);
    const attempts = await askEach(newAddresses, (address) =>
      this.logins.logInToClient(address).finally(reportAttempt),
    );

    // The machines are registered in the given order, so that their short names do not depend on which answers first.
    const failures = new Map<string, FailedRequest>();
    for (const [address, attempt] of attempts) {
      const hasFailed = attempt.state === "unknown";
      if (hasFailed) failures.set(address, attempt);
      // A machine with several of these addresses has been registered under the first of them.
      else if (!this.findMachine(address)) this.register(attempt.value);
    }
    const machines = addresses
      .map((address) => this.findMachine(address))
      .filter((machine) => machine !== undefined);
    return { machines: [...new Set(machines)], failures };
  }

  /** @throws Refusal if declaring one of these members would put the stack's sudo password at risk */
  requireVerifiedMembers(members: readonly Machine[]): void {
    const exposing = members.filter((member) => this.wouldExposePassword(member));
    if (exposing.length > 0)
      throw new Refusal(exposing.map(({ host }) => memberUnverifiedProblem(host.connection.host)));
  }

  /** Whether the stack's sudo password would be at risk if the stack declared this machine, whose sudo could ask for it. */
  wouldExposePassword(machine: Machine): boolean {
    // The caller may have a copy of the machine with another service address, so the entry is found by its unique name.
    const entry = this.entries.find((candidate) => candidate.machine.name === machine.name);
    return this.sudoPassword !== undefined && entry?.trust === "unverified" && machine.host.sudo === true;
  }

  private findMachine(address: string): Machine | undefined {
    return this.listClaimants(address)[0]?.machine;
  }

  private findNamedMachine(address: string): Machine | undefined {
    return this.listClaimants(address).find(({ trust }) => trust === "named")?.machine;
  }

  /** Lists the machines that were dialled at this address, or say that they have it. */
  private listClaimants(address: string): Entry[] {
    return this.entries.filter(
      ({ machine }) => machine.addresses.has(address) || machine.host.connection.host === address,
    );
  }

  /**
   * Adds the machine behind a login, unless it is registered already under another address. Callers pass a stranger's
   * login only if no machine claims its address.
   */
  private register(login: Login): Machine {
    // So if there is a claimant, it is a stranger, and the operator has named the address. If that stranger has the host
    // key that answers at the address, it is the very machine that the operator has named.
    const { hostKey } = login.host.connection;
    const sameMachine = this.listClaimants(login.address).find(
      ({ machine }) => machine.host.connection.hostKey === hostKey,
    );
    if (sameMachine) {
      sameMachine.trust = "named";
      return sameMachine.machine;
    }
    const machine = this.buildMachine(login);
    this.entries.push({ machine, trust: login.trust });
    return machine;
  }

  private buildMachine(login: Login): Machine {
    const { host } = login;
    const addresses = new Set([...login.addresses].filter((ip) => !isLoopback(ip)));
    const ownAddress = findListenableName(login, addresses);
    const name = this.chooseShortName(login.hostname);
    const machine = { name, addresses, ownAddress, host, written: this.buildStackFileEntry(login) };
    // The service address is the address that ZooKeeper's peers and clients dial.
    return withServiceAddress(machine, ownAddress ?? host.connection.host);
  }

  /** Takes the first label of the host name, and numbers it if another machine has that name. */
  private chooseShortName(hostname: string): string {
    const short = /^[A-Za-z0-9][\w-]*/.exec(hostname)?.[0] ?? "host";
    const taken = new Set(this.entries.map(({ machine }) => machine.name));
    let name = short;
    for (let number = taken.size + 1; taken.has(name); number++) name = `${short}-${number}`;
    return name;
  }

  /** The entry has the host key even if that is in known_hosts, because a colleague or a CI job may not know it. */
  private buildStackFileEntry({ address, host }: Login): PlainObject {
    const connection = { host: address, hostKey: host.connection.hostKey };
    const needsOwnSudo = host.sudo && !this.isSudoShared;
    return needsOwnSudo ? { connection, sudo: true } : { connection };
  }
}

/**
 * A server can listen only on an address of its own interfaces, which a tunnel or a public address behind NAT is not.
 * Returns the name that was asked for, or else the name that SSH has dialled, if it resolves to such an address.
 */
function findListenableName(
  { address, host, resolved }: Login,
  interfaceAddresses: ReadonlySet<string>,
): string | undefined {
  const resolvesToInterface = (name: string) => resolved.get(name)?.some((ip) => interfaceAddresses.has(ip));
  return [address, host.connection.host].find(resolvesToInterface);
}

const memberUnverifiedProblem = defineProblem("init-member-unverified", (where: string) => ({
  where,
  message:
    "this member would get the sudo password, although only zoo.cfg names it and its host key is unknown. " +
    "ZooKeeper's user may be able to add members, so you must confirm the host.",
  fix: "Add the keys of all old servers to known_hosts; `pulumi-zookeeper host-keys HOST…` prints them. Or run init in a terminal, without --accept-host-keys.",
}));
