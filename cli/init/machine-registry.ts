/**
 * The machines that `init` has logged in to. Each machine is registered once and gets one short name, whatever its roles
 * and however many addresses lead to it.
 *
 * `init` learns of some hosts from ZooKeeper's clients or from zoo.cfg, which an attacker may control. Such a host is a
 * _stranger_. The registry remembers each machine's level of trust, which `host-logins.ts` decides at the login:
 *
 * | trust        | machine                                                      | may get the sudo password |
 * | ------------ | ------------------------------------------------------------ | ------------------------- |
 * | `named`      | a host that the operator has named                           | yes                       |
 * | `verified`   | a stranger whose host key was known, or has been confirmed   | yes                       |
 * | `unverified` | a stranger whose host key was accepted without being checked | no                        |
 */
import type { PlainObject } from "../../core/configuration/connections";
import { askEach, type FailedRequest } from "../../core/engine/ask";
import { defineProblem, Refusal } from "../../core/engine/errors";
import { SudoNeedsPassword } from "../../core/host/contract";
import { buildMachine } from "./build-machine";
import { HostLogins, type Login, type Trust } from "./host-logins";
import type { Machine } from "./machines";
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

  /** Whether OpenSSH's configuration gives a name an address of its own, or a route that the name's IP address lacks. */
  isReachedByName(name: string, address: string): boolean {
    return this.logins.isReachedByName(name, address);
  }

  /**
   * Returns the machine at an address that the operator has named, and logs in to it unless it is registered as named.
   * @param address a destination as `ssh` accepts it
   * @param role what the host is, for the question about its key: `a new host`
   * @throws MigrationError if the login fails
   */
  async logInToNamedHost(address: string, role: string): Promise<Machine> {
    const namedEntry = this.listEntriesAt(address).find(({ trust }) => trust === "named");
    if (namedEntry) return namedEntry.machine;

    // A stranger may be registered with this address, but a stranger can report any address as its own. So we log in to
    // the address anyway. Only a stranger with the host key that answers there is the machine that the operator means.
    const login = await this.logins.logIn(address, role, { isStranger: false });
    const { hostKey } = login.host.connection;
    const sameMachine = this.listEntriesAt(address).find(
      ({ machine }) => machine.host.connection.hostKey === hostKey,
    );
    if (!sameMachine) return this.register(login);
    sameMachine.trust = "named";
    return sameMachine.machine;
  }

  /** Like {@link logInToNamedHost}, for a stranger. Any machine that is registered with the address is accepted. */
  async logInToStranger(address: string, role: string): Promise<Machine> {
    const registered = this.findMachine(address);
    if (registered) return registered;
    return this.register(await this.logins.logIn(address, role, { isStranger: true }));
  }

  /**
   * Logs in to a member that a server's configuration names.
   * @throws Refusal if its sudo asks for the password, but nobody has confirmed its key
   */
  logInToMember(address: string): Promise<Machine> {
    return this.logInToStranger(address, "an old server").catch((error: unknown) => {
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
      if (attempt.state !== "known") {
        failures.set(address, attempt);
        continue;
      }
      const isRegisteredUnderOtherAddress = this.findMachine(address) !== undefined;
      if (!isRegisteredUnderOtherAddress) this.register(attempt.value);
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
    return this.listEntriesAt(address)[0]?.machine;
  }

  /** Lists the machines that were dialled at this address, or say that they have it. */
  private listEntriesAt(address: string): Entry[] {
    return this.entries.filter(
      ({ machine }) => machine.addresses.has(address) || machine.host.connection.host === address,
    );
  }

  private register(login: Login): Machine {
    const takenNames = new Set(this.entries.map(({ machine }) => machine.name));
    const machine = buildMachine(login, { takenNames, isSudoShared: this.isSudoShared });
    this.entries.push({ machine, trust: login.trust });
    return machine;
  }
}

const memberUnverifiedProblem = defineProblem("init-member-unverified", (where: string) => ({
  where,
  message:
    "this member would get the sudo password, although only zoo.cfg names it and its host key is unknown. " +
    "ZooKeeper's user may be able to add members, so you must confirm the host.",
  fix: "Add the keys of all old servers to known_hosts; `pulumi-zookeeper host-keys HOST…` prints them. Or run init in a terminal, without --accept-host-keys.",
}));
