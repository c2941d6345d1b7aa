/** The hosts that `init` logs in to. Each has one short name, whatever its roles. */
import { isIP } from "node:net";
import { hostSchema } from "../../core/arguments/hosts";
import { readArguments } from "../../core/arguments/read";
import { defineProblem, Refusal, textOf } from "../../core/engine/errors";
import { withRuntime } from "../../core/migration/session/runtime";
import type { Connection, Host, Hosts } from "../../core/host/contract";
import { isLoopback, readOwnAddresses } from "../../core/host/addresses";
import { Connections, type Plain } from "../../stacks/connections";
import { askForKey, printOf } from "../../stacks/host-keys";
import { openSsh } from "../../stacks/openssh";
import type { Operator } from "./operator";

export interface Machine {
  readonly name: string;
  /** The addresses of the machine's network interfaces. */
  readonly addresses: ReadonlySet<string>;
  /** The host's entry in the stack file. */
  readonly written: Plain;
  readonly host: Hosts[string];
}

export class Machines {
  private readonly known: Machine[] = [];
  private readonly connections: Connections;
  private readonly sudo: unknown;

  /** @param ssh the `ssh` section of the stack file */
  constructor(
    { sudo, ...login }: Plain,
    private readonly operator: Operator,
  ) {
    this.connections = new Connections(openSsh(), login);
    this.sudo = sudo;
  }

  /**
   * Logs in to a host once its key is known or accepted. A host already known under another address is not added again.
   * @param address a destination as `ssh` accepts it
   * @throws MigrationError if the login fails
   */
  async add(address: string): Promise<Machine> {
    const earlier = this.known.find(
      (machine) => machine.addresses.has(address) || machine.host.connection.host === address,
    );
    if (earlier) return earlier;
    const given = this.complete(address, {});
    const key = given.connection.hostKey === undefined ? await this.offerKey(address, given.connection) : {};
    const host = this.complete(address, key);
    const [hostname, addresses] = await withHosts([{ name: address, host }], async (hostOf) => {
      const opened = hostOf(address);
      return Promise.all([opened.run(["uname", "-n"]), readOwnAddresses(opened)]);
    });
    const own = new Set([...addresses].filter((ip) => !isLoopback(ip)));
    const machine = {
      name: this.nameFor(hostname.stdout),
      addresses: own,
      host,
      written: { connection: { host: address, ...key } },
    };
    this.known.push(machine);
    return machine;
  }

  /** Returns the machine with the address at which its peers and clients reach it. */
  dialledAt(machine: Machine, address: string): Machine {
    const { host } = machine.host.connection;
    if (isIP(host) === 0 || machine.addresses.has(host)) return machine;
    return { ...machine, written: { ...machine.written, address }, host: { ...machine.host, address } };
  }

  private complete(address: string, key: Plain): Hosts[string] {
    const connection = this.connections.complete(address, { host: address, dialErrorLimit: 1, ...key });
    const read = readArguments(hostSchema, { connection, sudo: this.sudo });
    const problems = [...this.connections.problems.splice(0), ...("problems" in read ? read.problems : [])];
    if ("args" in read && problems.length === 0) return read.args;
    throw new Refusal(problems);
  }

  private async offerKey(address: string, connection: Connection): Promise<Plain> {
    const hostKey = await askForKey(address, connection).catch((error: unknown) => {
      throw new Refusal([showsNoKey(address, textOf(error))]);
    });
    if (await this.operator.acceptsKey(`${address} shows the host key ${printOf(hostKey)}`))
      return { hostKey };
    throw new Refusal([notAccepted(address, printOf(hostKey))]);
  }

  private nameFor(hostname: string): string {
    const short = /^[A-Za-z0-9][\w-]*/.exec(hostname)?.[0] ?? "host";
    return this.known.some(({ name }) => name === short) ? `${short}-${this.known.length + 1}` : short;
  }
}

/** Connects to the machines for the duration of `action`. */
export function withHosts<T>(
  machines: readonly Pick<Machine, "name" | "host">[],
  act: (hostOf: (name: string) => Host) => Promise<T>,
): Promise<T> {
  return withRuntime({ migration: "", hosts: [hostsOf(machines)] }, (runtime) =>
    act((name) => runtime.host(name)),
  );
}

export function hostsOf(machines: readonly Pick<Machine, "name" | "host">[]): Hosts {
  return Object.fromEntries(machines.map(({ name, host }) => [name, host]));
}

const showsNoKey = defineProblem("init-host-unreachable", (where: string, why: string) => ({
  where,
  found: `no SSH server: ${why}`,
  expected: "a host that you can log in to",
  fix: "Check the address. For a port or a jump host, add the host to ~/.ssh/config.",
}));

const notAccepted = defineProblem("init-host-key-not-accepted", (where: string, print: string) => ({
  where,
  found: `the host key ${print}, which is not in known_hosts`,
  expected: "a key that you have accepted",
  fix: "Compare it with ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub there. Then accept it in a terminal, or add --accept-host-keys.",
}));
