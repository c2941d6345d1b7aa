/**
 * Completes the connection of a host from the settings that all hosts share, and from OpenSSH's configuration on this
 * machine. So if `ssh zk1` works for the user, `host: zk1` is enough. There are four steps:
 *
 * 1. The settings that the user has written for this host override the shared settings.
 * 2. OpenSSH supplies what is still missing. It always supplies the address, because the written name may be an alias.
 * 3. The SSH client is chosen: the built-in library ssh2, or the `ssh` program (`client-choice.ts`).
 * 4. A jump host is a connection too, under `proxy`, and goes through the same steps. It is named either by `proxy` in the
 *    arguments, or else by ProxyJump in OpenSSH's configuration.
 */
import { userInfo } from "node:os";
import { isMap } from "../arguments/schema-lookup";
import { defineProblem, type Problem } from "../engine/errors";
import type { SystemSsh } from "../host/contract";
import { isSameHostKey } from "../host/ssh/host-key";
import { hostKeyRevokedProblem } from "../host/ssh/host-key-errors";
import { chooseClient, type OpenSshHost } from "./client-choice";
import { isRevokedByFile } from "./known-hosts";
import type { SshConfigLookup, SshEntry } from "./openssh";
import { addSshEntry, lookUpSshEntry, toProxyChain } from "./ssh-entry";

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
    const entry = lookUpSshEntry(this.askOpenSsh, settings, scope.fallbackUser);
    if (!entry) return { connection: settings, problems: [], jumpHost };

    // `ssh` knows nothing of a jump host in the arguments, and would dial the address in this machine's network.
    const usableEntry = jumpHost ? { ...entry, probeHostKey: undefined } : entry;
    const completed = addSshEntry(settings, usableEntry, scope.fallbackUser);
    const keyProblems = checkHostKeyNotRevoked(completed, entry, scope.where);
    const connection =
      keyProblems.length > 0 ? { ...completed, revokedHostKey: completed["hostKey"] } : completed;
    // A jump host in the arguments takes precedence over OpenSSH's route to the host.
    if (jumpHost) return { connection, problems: keyProblems, jumpHost };

    const destination = String(settings["host"]);
    const proxyChain = scope.jumpDepth < MAX_JUMP_HOSTS ? toProxyChain(entry, destination) : undefined;
    const isJumpHost = scope.jumpDepth > 0;
    const hop = this.followOpenSshRoute(
      { connection, destination, entry, proxyChain, isJumpHost },
      scope.where,
    );
    return { ...hop, problems: [...keyProblems, ...hop.problems] };
  }

  /** Prepares the connection for the client that will make it. */
  private followOpenSshRoute(host: OpenSshHost, where: string): Hop {
    const choice = chooseClient(this.askOpenSsh, host);
    switch (choice.client) {
      case "ssh only":
        // `ssh` follows the jump hosts by itself, so there is none to complete.
        return {
          connection: addSystemSsh(host.connection, { ...choice.sshProgram, isRequired: true }),
          problems: [],
        };
      case "ssh2, with ssh as a fallback": {
        const connection = addSystemSsh(host.connection, { ...choice.sshProgram, isRequired: false });
        return toSsh2Hop({ ...host, connection }, where);
      }
      case "ssh2 only":
        return toSsh2Hop(host, where);
    }
  }
}

/** ssh2 can go through the hosts of a ProxyJump once they are completed, but it cannot run a ProxyCommand. */
function toSsh2Hop({ connection, entry, proxyChain }: OpenSshHost, where: string): Hop {
  const problems = entry.hasProxyCommand ? [proxyCommandProblem(where)] : [];
  if (proxyChain === undefined) return { connection, problems };
  return { connection, problems, jumpHost: { written: proxyChain, namedBy: "ProxyJump" } };
}

/** Tells the transport how to run `ssh`. The field is a function, so that no value from a stack's configuration or state can pose as it. */
function addSystemSsh(connection: PlainObject, systemSsh: SystemSsh): PlainObject {
  return { ...connection, systemSsh: () => systemSsh };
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

/**
 * Returns what a jump host inherits from the connection in `scope`. It inherits the shared settings, with two exceptions:
 *
 * - It never inherits the shared `proxy`, which would make it its own jump host.
 * - If ProxyJump has named it, the shared `user` is only a fallback. Say that the stack has `user: root` for its servers, and
 *   ~/.ssh/config has `User alice` for the bastion. `ssh` logs in to the bastion as alice, and so must we. If nothing names a
 *   user, the operator's own name is used, again as `ssh` does.
 */
function toJumpScope(scope: Scope, { namedBy }: JumpHost): Scope {
  const place = { where: `${scope.where}.proxy`, jumpDepth: scope.jumpDepth + 1 };
  const { proxy: _sharedProxy, ...shared } = scope.shared;
  if (namedBy === "arguments") return { ...place, shared, fallbackUser: scope.fallbackUser };

  const { user: sharedUser, ...sharedWithoutUser } = shared;
  const fallbackUser = sharedUser === undefined ? userInfo().username : sharedUser;
  return { ...place, shared: sharedWithoutUser, fallbackUser };
}

function checkHostKeyNotRevoked(
  { hostKey }: PlainObject,
  { revokedKeys = [], revokedKeysFiles = [], hasCommandFailed }: SshEntry,
  where: string,
): Problem[] {
  if (typeof hostKey !== "string") return [];
  if (revokedKeys.some((key) => isSameHostKey(key, hostKey)))
    return [hostKeyRevokedProblem(where, "known_hosts marks it as @revoked")];
  if (hasCommandFailed)
    return [hostKeyRevokedProblem(where, "the KnownHostsCommand of your SSH configuration fails")];
  const file = revokedKeysFiles.find((candidate) => isRevokedByFile(hostKey, candidate));
  if (file === undefined) return [];
  return [
    hostKeyRevokedProblem(
      where,
      `${file}, the RevokedHostKeys of your SSH configuration, lists it or cannot be read`,
    ),
  ];
}

const proxyCommandProblem = defineProblem("proxy-command-unsupported", (where: string) => ({
  where,
  message:
    "the configuration of SSH has a ProxyCommand, but this login cannot be passed to ssh. " +
    "That needs a key file, a certificate or an SSH agent, and a user name without special characters.",
  fix: "Remove password, privateKey, privateKeyPassword and proxy from the settings. Add the key to an agent with `ssh-add FILE`, and any jump host to ~/.ssh/config.",
}));
