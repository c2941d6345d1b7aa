/** The hosts that `init` logs in to. Each has one short name, whatever its roles. */
import { isIP } from "node:net";
import { hostSchema } from "../../core/arguments/hosts";
import { readArguments } from "../../core/arguments/read";
import { defineProblem, Refusal, getErrorText } from "../../core/engine/errors";
import { withRuntime } from "../../core/migration/session/runtime";
import type { Connection, Host, Hosts } from "../../core/host/contract";
import { isLoopback, readOwnAddresses } from "../../core/host/addresses";
import { ConnectionResolver, type PlainObject } from "../../core/configuration/connections";
import { fetchHostKey, formatKeyFingerprint } from "../../stacks/host-keys";
import { createSshConfigLookup } from "../../core/configuration/openssh";
import type { OperatorPrompt } from "./operator";

export interface Machine {
  readonly name: string;
  /** The addresses of the machine's network interfaces. */
  readonly addresses: ReadonlySet<string>;
  /** The host's entry in the stack file. */
  readonly written: PlainObject;
  readonly host: Hosts[string];
}

export class MachineRegistry {
  private readonly known: Machine[] = [];
  private readonly connections: ConnectionResolver;
  private readonly sudo: unknown;

  /** @param ssh the `ssh` section of the stack file */
  constructor(
    { sudo, ...login }: PlainObject,
    private readonly operator: OperatorPrompt,
  ) {
    this.connections = new ConnectionResolver(createSshConfigLookup(), login);
    this.sudo = sudo;
  }

  /**
   * Logs in to a host once its key is known or accepted. A host already known under another address is not added again.
   * @param address a destination as `ssh` accepts it
   * @param role what the host is, for the question about its key: `a new host`
   * @throws MigrationError if the login fails
   */
  async logInAndRegister(address: string, role: string): Promise<Machine> {
    const earlier = this.known.find(
      (machine) => machine.addresses.has(address) || machine.host.connection.host === address,
    );
    if (earlier) return earlier;
    const given = this.buildHostArgs(address, {});
    const key =
      given.connection.hostKey === undefined
        ? await this.confirmHostKey(address, role, given.connection)
        : {};
    const host = this.buildHostArgs(address, key);
    const [hostname, addresses] = await withHosts([{ name: address, host }], async (getHost) => {
      const opened = getHost(address);
      return Promise.all([opened.run(["uname", "-n"]), readOwnAddresses(opened)]);
    });
    const own = new Set([...addresses].filter((ip) => !isLoopback(ip)));
    const machine = {
      name: this.chooseShortName(hostname.stdout),
      addresses: own,
      host,
      // A key from known_hosts is written too, because a colleague or a CI job may not know it.
      written: {
        connection: { host: address, hostKey: host.connection.hostKey },
        ...(host.sudo && !this.sudo && { sudo: true }),
      },
    };
    this.known.push(machine);
    return machine;
  }

  /** Adds `address`, which peers and clients dial, if the machine's SSH address is an IP that is not its own (NAT). */
  withDialAddress(machine: Machine, address: string): Machine {
    const { host } = machine.host.connection;
    if (isIP(host) === 0 || machine.addresses.has(host)) return machine;
    return { ...machine, written: { ...machine.written, address }, host: { ...machine.host, address } };
  }

  private buildHostArgs(address: string, key: PlainObject): Hosts[string] {
    const connection = this.connections.complete(address, { host: address, dialErrorLimit: 1, ...key });
    const { user = "root" } = connection as PlainObject;
    const read = readArguments(hostSchema, { connection, sudo: user !== "root" });
    const problems = [...this.connections.problems.splice(0), ...("problems" in read ? read.problems : [])];
    if ("args" in read && problems.length === 0) return read.args;
    throw new Refusal(problems);
  }

  private async confirmHostKey(address: string, role: string, connection: Connection): Promise<PlainObject> {
    const hostKey = await fetchHostKey(address, connection).catch((error: unknown) => {
      throw new Refusal([noSshServerProblem(address, getErrorText(error))]);
    });
    if (
      await this.operator.confirmHostKey(
        `${address}, ${role}, shows the host key ${formatKeyFingerprint(hostKey)}`,
      )
    )
      return { hostKey };
    throw new Refusal([hostKeyNotAcceptedProblem(address, formatKeyFingerprint(hostKey))]);
  }

  private chooseShortName(hostname: string): string {
    const short = /^[A-Za-z0-9][\w-]*/.exec(hostname)?.[0] ?? "host";
    return this.known.some(({ name }) => name === short) ? `${short}-${this.known.length + 1}` : short;
  }
}

/** Connects to the machines for the duration of `action`. */
export function withHosts<T>(
  machines: readonly Pick<Machine, "name" | "host">[],
  action: (getHost: (name: string) => Host) => Promise<T>,
): Promise<T> {
  return withRuntime({ migration: "", hosts: [toHostsArgument(machines)] }, (runtime) =>
    action((name) => runtime.host(name)),
  );
}

export function toHostsArgument(machines: readonly Pick<Machine, "name" | "host">[]): Hosts {
  return Object.fromEntries(machines.map(({ name, host }) => [name, host]));
}

const noSshServerProblem = defineProblem("init-host-unreachable", (where: string, reason: string) => ({
  where,
  found: `no SSH server: ${reason}`,
  expected: "a host that you can log in to",
  fix: "Check the address. For a port or a jump host, add the host to ~/.ssh/config.",
}));

const hostKeyNotAcceptedProblem = defineProblem(
  "init-host-key-not-accepted",
  (where: string, keyFingerprint: string) => ({
    where,
    found: `the host key ${keyFingerprint}, which is not in known_hosts`,
    expected: "a key that you have accepted",
    fix: "Compare it with ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub there. Then accept it in a terminal, or add --accept-host-keys.",
  }),
);
