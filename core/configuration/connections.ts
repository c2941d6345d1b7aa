/**
 * Completes the connection of a host from the settings that all hosts share, and from OpenSSH's configuration on this
 * machine. So if `ssh zk1` works for the user, `host: zk1` is enough. A jump host is a connection too, under `proxy`, and is
 * completed in the same way.
 *
 * The address is OpenSSH's, because the written name may be an alias. Any other setting comes from the first of these that
 * has it:
 *
 * | setting                          | first      | then    | then                               |
 * | -------------------------------- | ---------- | ------- | ---------------------------------- |
 * | any, except the two below        | as written | shared  | OpenSSH                            |
 * | the `proxy` of a jump host       | as written | OpenSSH |                                    |
 * | the `user` of a ProxyJump's host | ProxyJump  | OpenSSH | shared, or else the operator's own |
 *
 * The built-in client, ssh2, normally makes the connection. If the `ssh` program could make it too, the connection also gets
 * the field `systemSsh`, which marks `ssh` as either a fallback or a requirement.
 */
import { userInfo } from "node:os";
import { isMap } from "../arguments/schema-lookup";
import { defineProblem, type Problem } from "../engine/errors";
import type { SystemSsh } from "../host/contract";
import type { SshConfigLookup, SshEntry } from "./openssh";
import { addSshEntry, isPlainWord, lookUpSshEntry, toProxyChain } from "./ssh-entry";

export type PlainObject = Readonly<Record<string, unknown>>;

export interface Completion {
  /** Not validated yet. */
  readonly connection: unknown;
  /** Revoked host keys, and OpenSSH settings that are not supported, of the host and of its jump hosts. */
  readonly problems: readonly Problem[];
}

/** Where a connection stands in a chain of jump hosts, and what it inherits there. */
interface Scope {
  /** The connection's path in the arguments, for messages. */
  readonly where: string;
  /** The settings for a connection that does not have its own. */
  readonly shared: PlainObject;
  /** The user, if neither the settings nor OpenSSH name one. */
  readonly fallbackUser?: unknown;
  /** 0 for the host itself, 1 for its jump host, and so on. */
  readonly jumpDepth: number;
}

/** A host's name as it was written, and what OpenSSH knows about that name. */
interface SshHost {
  readonly destination: string;
  readonly entry: SshEntry;
}

/** A connection whose own settings are complete, and the jump host that is yet to be completed for it. */
interface Hop {
  readonly connection: PlainObject;
  readonly problems: readonly Problem[];
  readonly jumpHost?: JumpHost;
}

interface JumpHost {
  readonly written: unknown;
  readonly namedBy: "arguments" | "ProxyJump";
}

/** Without a limit, jump hosts that name each other in their ProxyJump would be followed forever. */
const MAX_JUMP_HOSTS = 5;

export class ConnectionResolver {
  /** @param shared the settings for all connections, from the stack's `ssh` and its secrets */
  constructor(
    private readonly askOpenSsh: SshConfigLookup,
    private readonly shared: PlainObject,
  ) {}

  /**
   * @param where the connection's path in the arguments
   * @param written the connection as the user has written it. Anything but a map is left for the schema to refuse
   */
  complete(where: string, written: unknown): Completion {
    return this.completeChain(written, { where, shared: this.shared, jumpDepth: 0 });
  }

  /** Completes a connection, and then its jump hosts. */
  private completeChain(written: unknown, scope: Scope): Completion {
    if (!isMap(written)) return { connection: written, problems: [] };
    const { connection, problems, jumpHost } = this.completeHop(written, scope);
    if (!jumpHost) return { connection, problems };
    const proxy = this.completeChain(jumpHost.written, toJumpScope(scope, jumpHost));
    return {
      connection: { ...connection, proxy: proxy.connection },
      problems: [...problems, ...proxy.problems],
    };
  }

  private completeHop(written: PlainObject, scope: Scope): Hop {
    const { settings, jumpHost } = mergeSettings(written, scope.shared);
    const entry = lookUpSshEntry(this.askOpenSsh, settings);
    if (!entry) return { connection: settings, problems: [], jumpHost };

    const connection = addSshEntry(settings, entry, scope.fallbackUser);
    const keyProblems = checkHostKeyNotRevoked(connection, entry, scope.where);
    // A jump host in the arguments takes precedence over OpenSSH's route to the host.
    if (jumpHost) return { connection, problems: keyProblems, jumpHost };
    const hop = this.followOpenSshRoute(connection, { entry, destination: String(settings["host"]) }, scope);
    return { ...hop, problems: [...keyProblems, ...hop.problems] };
  }

  /** Chooses between ssh2 and the `ssh` program for a host that is reached as OpenSSH's configuration says. */
  private followOpenSshRoute(connection: PlainObject, sshHost: SshHost, { where, jumpDepth }: Scope): Hop {
    const { entry, destination } = sshHost;
    const proxyChain = jumpDepth < MAX_JUMP_HOSTS ? toProxyChain(entry, destination) : undefined;
    // `ssh` makes either the whole connection or none of it, so only the host itself can require it, and no jump host.
    const isRequired = jumpDepth === 0 && this.needsSshProgram(entry, proxyChain);
    const sshProgram = findSshProgramSettings(connection, sshHost);

    // Only `ssh` can connect. It follows the jump hosts by itself.
    if (sshProgram && isRequired)
      return { connection: addSystemSsh(connection, { ...sshProgram, isRequired }), problems: [] };

    // ssh2 connects, with `ssh` as a fallback if that is possible. ssh2 can follow a ProxyJump, but no ProxyCommand.
    return {
      connection: sshProgram ? addSystemSsh(connection, { ...sshProgram, isRequired }) : connection,
      problems: entry.hasProxyCommand ? [proxyCommandProblem(where)] : [],
      jumpHost: proxyChain && { written: proxyChain, namedBy: "ProxyJump" },
    };
  }

  /** Whether the host or one of its jump hosts needs a feature that ssh2 lacks. */
  private needsSshProgram(entry: SshEntry, proxyChain: unknown): boolean {
    if (entry.hasProxyCommand || entry.hasOpenSshLogin) return true;
    if (!isMap(proxyChain)) return false;
    const jumpEntry = lookUpSshEntry(this.askOpenSsh, proxyChain);
    if (!jumpEntry) return false;
    // `ssh` can trust a jump host by its certificate. That does not help the host itself, whose key must always be pinned.
    const hasOnlyCertificate = jumpEntry.hasHostAuthority === true && jumpEntry.hostKey === undefined;
    return hasOnlyCertificate || this.needsSshProgram(jumpEntry, proxyChain["proxy"]);
  }
}

/** Lets the written settings override the shared settings, and takes the jump host out of them. */
function mergeSettings(
  written: PlainObject,
  shared: PlainObject,
): { readonly settings: PlainObject; readonly jumpHost?: JumpHost } {
  const { proxy: sharedProxy, ...sharedSettings } = shared;
  const { proxy = sharedProxy, ...writtenSettings } = written;
  const settings = { ...sharedSettings, ...writtenSettings };
  if (proxy === undefined) return { settings };
  return { settings, jumpHost: { written: proxy, namedBy: "arguments" } };
}

/** Returns the scope of the jump host of the connection in `scope`. It implements the last two rows of the table above. */
function toJumpScope(scope: Scope, { namedBy }: JumpHost): Scope {
  const place = { where: `${scope.where}.proxy`, jumpDepth: scope.jumpDepth + 1 };
  // With the shared `proxy`, a jump host would become its own jump host.
  const { proxy: _sharedProxy, ...shared } = scope.shared;
  if (namedBy === "arguments") return { ...place, shared, fallbackUser: scope.fallbackUser };
  const { user: fallbackUser = userInfo().username, ...sharedWithoutUser } = shared;
  return { ...place, shared: sharedWithoutUser, fallbackUser };
}

function checkHostKeyNotRevoked(
  connection: PlainObject,
  { revokedKeys = [] }: SshEntry,
  where: string,
): Problem[] {
  const isRevoked = revokedKeys.some((key) => String(connection["hostKey"]).includes(key));
  return isRevoked ? [hostKeyRevokedProblem(where)] : [];
}

/** The secrets that `ssh` could get only through a file or a prompt. */
const SSH2_ONLY_KEYS = ["privateKey", "privateKeyPassword", "password"];

/** Returns what the `ssh` program needs for this connection, or undefined if that program must not be used. */
function findSshProgramSettings(
  connection: PlainObject,
  { destination, entry }: SshHost,
): Omit<SystemSsh, "isRequired"> | undefined {
  // Without this text, `ssh` cannot be made to read the same configuration as the lookup.
  if (entry.configText === undefined) return undefined;
  if (SSH2_ONLY_KEYS.some((key) => connection[key] !== undefined)) return undefined;
  // `ssh` may paste the user's name into a local shell command.
  if (!isPlainWord(connection["user"] ?? "root")) return undefined;
  return { destination, configuredHost: entry.host, configText: entry.configText };
}

/** The field is a function, so that no value from a stack's configuration or state can pose as it. */
function addSystemSsh(connection: PlainObject, systemSsh: SystemSsh): PlainObject {
  return { ...connection, systemSsh: () => systemSsh };
}

export const hostKeyRevokedProblem = defineProblem("host-key-revoked", (where: string) => ({
  where,
  message: "known_hosts marks the host key as @revoked.",
  fix: "Give the host a new key, and replace the old one in known_hosts and in the connection's hostKey.",
}));

const proxyCommandProblem = defineProblem("proxy-command-unsupported", (where: string) => ({
  where,
  message:
    "the configuration of SSH has a ProxyCommand, but this login cannot be passed to ssh. " +
    "That needs a key file, a certificate or an SSH agent, and a user name without special characters.",
  fix: "Remove password, privateKey, privateKeyPassword and proxy from the settings. Add the key to an agent with `ssh-add FILE`, and any jump host to ~/.ssh/config.",
}));
