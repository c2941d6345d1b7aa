/**
 * For `init`: logs in to a host for the first time, and decides whether that host may get the sudo password.
 *
 * `init` learns of some hosts from ZooKeeper's clients or from zoo.cfg, which an attacker may control. Such a host, which
 * the operator has not named, is a _stranger_. If every stranger got the password, anyone who can connect to ZooKeeper
 * could collect it. So each login has a level of {@link Trust}.
 */
import { hostSchema } from "../../core/arguments/hosts";
import { readArguments } from "../../core/arguments/read";
import { ConnectionResolver, type PlainObject } from "../../core/configuration/connections";
import { createSshConfigLookup } from "../../core/configuration/openssh";
import { lookUpSshEntry } from "../../core/configuration/ssh-entry";
import { defineProblem, gatherOrRefuse, Refusal } from "../../core/engine/errors";
import { readOwnAddresses, resolveNames } from "../../core/host/addresses";
import { SudoNeedsPassword, type Hosts } from "../../core/host/contract";
import { confirmHostKey, fetchKeyOrRefuse } from "./host-key-checks";
import { withHosts } from "./machines";
import type { OperatorPrompt } from "./operator";

export type Trust =
  /** The operator has named the host. It may get the password. */
  | "named"
  /** A stranger whose host key is in known_hosts, or was confirmed by the operator. It may get the password. */
  | "verified"
  /** A stranger whose unknown key was accepted without a question, by `--accept-host-keys`. It never gets the password. */
  | "unverified";

/** What a host says about itself. */
interface Inspection {
  /** The arguments with which the login has succeeded. */
  readonly host: Hosts[string];
  /** The output of `uname -n`. */
  readonly hostname: string;
  /** The addresses of the host's network interfaces. */
  readonly addresses: ReadonlySet<string>;
  /** What `address` and the name that SSH has dialled resolve to on the host. */
  readonly resolved: ReadonlyMap<string, readonly string[]>;
}

export interface Login extends Inspection {
  /** The destination that was asked for, as `ssh` accepts it. OpenSSH's configuration may map it to another name. */
  readonly address: string;
  readonly trust: Trust;
}

/** The operator should not be asked to compare the keys of a thousand clients. */
const MAX_CLIENT_KEY_QUESTIONS = 50;

export class HostLogins {
  /** Set once a host's sudo has asked for a password. */
  sudoPassword: string | undefined;
  private sudoPasswordAnswer: Promise<string> | undefined;
  private clientKeyQuestionCount = 0;
  private readonly askOpenSsh = createSshConfigLookup();
  private readonly connections: ConnectionResolver;

  /** @param sharedLogin the settings for all connections, from the `ssh` section of the stack file */
  constructor(
    sharedLogin: PlainObject,
    private readonly operator: OperatorPrompt,
  ) {
    this.connections = new ConnectionResolver(this.askOpenSsh, sharedLogin);
  }

  isReachedByName(name: string, address: string): boolean {
    const [byName, byAddress] = [name, address].map((host) => lookUpSshEntry(this.askOpenSsh, { host }));
    if (!byName) return false;
    // `ssh -G` prints host names in lower case, so a difference in case does not make the name an alias.
    const isAlias = byName.host !== name.toLowerCase();
    return isAlias || (byName.routeId !== undefined && byAddress?.routeId === undefined);
  }

  /**
   * Has an unknown host key confirmed, and logs in. If sudo asks for a password, tries again with it where that is safe.
   * @param role what the host is, for the question about its key: `a new host`
   * @throws MigrationError if the login fails
   */
  async logIn(
    address: string,
    role: string,
    { isStranger }: { readonly isStranger: boolean },
  ): Promise<Login> {
    const { connection } = this.buildHostArgs(address);
    const isKeyKnown = connection.hostKey !== undefined;
    const newKey = isKeyKnown
      ? {}
      : { hostKey: await confirmHostKey({ address, role, connection }, this.operator) };
    const trust = this.decideTrust({ isStranger, isKeyKnown });
    const host = this.buildHostArgs(address, newKey);
    try {
      return { ...(await inspectHost(address, host)), address, trust };
    } catch (error) {
      if (!(error instanceof SudoNeedsPassword) || trust === "unverified") throw error;
      const sudoPassword = await this.requireSudoPassword(address);
      const hostWithPassword = this.buildHostArgs(address, { ...newKey, sudoPassword });
      return { ...(await inspectHost(address, hostWithPassword)), address, trust };
    }
  }

  /** Logs in to a client of the old servers. @throws Refusal if that would take one question too many about a key */
  async logInToClient(address: string): Promise<Login> {
    const needsQuestion = !this.operator.acceptsKeys && !this.buildHostArgs(address).connection.hostKey;
    if (needsQuestion) {
      this.clientKeyQuestionCount++;
      if (this.clientKeyQuestionCount > MAX_CLIENT_KEY_QUESTIONS)
        throw new Refusal([tooManyQuestionsProblem(address)]);
    }
    return this.logIn(address, "a client of the old servers", { isStranger: true });
  }

  /** @throws Refusal that names every host with an unknown key on which no SSH server answers, as after a typo */
  async requireSshServers(addresses: readonly string[]): Promise<void> {
    await gatherOrRefuse(
      addresses.map(async (address) => {
        const { connection } = this.buildHostArgs(address);
        if (connection.hostKey === undefined) await fetchKeyOrRefuse(address, connection);
      }),
    );
  }

  /**
   * Completes a host's connection from the `ssh` section and OpenSSH's configuration.
   * @param overrides fields of the connection that take precedence
   * @throws Refusal if the connection is invalid
   */
  private buildHostArgs(address: string, overrides: PlainObject = {}): Hosts[string] {
    const completion = this.connections.complete(address, { host: address, dialErrorLimit: 1, ...overrides });
    const { connection } = completion;
    const { user = "root" } = connection as PlainObject;
    const read = readArguments(hostSchema, { connection, sudo: user !== "root" });
    const problems = [...completion.problems, ...("problems" in read ? read.problems : [])];
    if ("args" in read && problems.length === 0) return read.args;
    throw new Refusal(problems);
  }

  private decideTrust({
    isStranger,
    isKeyKnown,
  }: {
    readonly isStranger: boolean;
    readonly isKeyKnown: boolean;
  }): Trust {
    if (!isStranger) return "named";
    const wasOperatorAsked = !this.operator.acceptsKeys;
    return isKeyKnown || wasOperatorAsked ? "verified" : "unverified";
  }

  /** Asks only once, also for logins that run at the same time. */
  private async requireSudoPassword(address: string): Promise<string> {
    this.sudoPasswordAnswer ??= this.operator.askForSudoPassword(address);
    this.sudoPassword = await this.sudoPasswordAnswer;
    return this.sudoPassword;
  }
}

function inspectHost(address: string, host: Hosts[string]): Promise<Inspection> {
  return withHosts([{ name: address, host }], async (getHost) => {
    const opened = getHost(address);
    const [{ stdout: hostname }, addresses, resolved] = await Promise.all([
      opened.run(["uname", "-n"]),
      readOwnAddresses(opened),
      resolveNames(opened, [address, host.connection.host]),
    ]);
    return { host, hostname, addresses, resolved };
  });
}

export const tooManyQuestionsProblem = defineProblem("init-too-many-host-keys", (where: string) => ({
  where,
  message: `its host key is unknown, and init asks about the keys of ${MAX_CLIENT_KEY_QUESTIONS} clients at most.`,
  fix: "To declare it, add the key to known_hosts, which `pulumi-zookeeper host-keys HOST…` prints, or pass --accept-host-keys. Then run init again.",
}));
