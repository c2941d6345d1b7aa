/**
 * Decides which SSH client can make a connection: the built-in library, ssh2, or the operator's `ssh` program.
 *
 * ssh2 is preferred, but it cannot run a ProxyCommand, use a certificate, or select one key of an agent. `ssh` can do all that,
 * but we cannot hand it a password or the text of a private key.
 */
import { userInfo } from "node:os";
import { isMap } from "../arguments/schema-lookup";
import type { SystemSsh } from "../host/contract";
import type { SshConfigLookup, SshEntry } from "./openssh";
import { isPlainWord, lookUpSshEntry } from "./ssh-entry";

export type ClientChoice =
  | { readonly client: "ssh only"; readonly sshProgram: SshProgramSettings }
  | { readonly client: "ssh2, with ssh as a fallback"; readonly sshProgram: SshProgramSettings }
  | { readonly client: "ssh2 only" };

type SshProgramSettings = Omit<SystemSsh, "isRequired">;

/** A host that is reached as OpenSSH's configuration says. */
export interface OpenSshHost {
  /** The host's connection, which is complete except for its jump host. */
  readonly connection: Readonly<Record<string, unknown>>;
  /** The host's name as the user has written it. */
  readonly destination: string;
  /** What OpenSSH knows about that name. */
  readonly entry: SshEntry;
  /** The hosts of its ProxyJump, as nested connections. Undefined if it has none. */
  readonly proxyChain: unknown;
  /** Whether this host is itself a jump host on the way to another host. */
  readonly isJumpHost: boolean;
}

export function chooseClient(askOpenSsh: SshConfigLookup, host: OpenSshHost): ClientChoice {
  // `ssh` makes either the whole connection or none of it, so only the final host can require it.
  const isSshNeeded = !host.isJumpHost && needsSshProgram(askOpenSsh, host.entry, host.proxyChain);
  const sshProgram = findSshProgramSettings(host);
  // If `ssh` is needed but cannot be used, ssh2 is all that is left. The caller reports a ProxyCommand as a problem.
  if (!sshProgram) return { client: "ssh2 only" };
  if (isSshNeeded) return { client: "ssh only", sshProgram };
  return { client: "ssh2, with ssh as a fallback", sshProgram };
}

/** Whether the host or one of its jump hosts needs a feature that ssh2 lacks. */
function needsSshProgram(askOpenSsh: SshConfigLookup, entry: SshEntry, proxyChain: unknown): boolean {
  if (entry.hasProxyCommand || entry.needsOpenSshLogin) return true;
  if (!isMap(proxyChain)) return false;
  const jumpEntry = lookUpSshEntry(askOpenSsh, proxyChain, userInfo().username);
  if (!jumpEntry) return false;
  return isKnownOnlyByCertificate(jumpEntry) || needsSshProgram(askOpenSsh, jumpEntry, proxyChain["proxy"]);
}

/**
 * Whether known_hosts has no key for the host, but only an authority that has signed its certificate. Only `ssh` can check that.
 * This matters for jump hosts alone: the final host must show the key in its connection's `hostKey`, whichever client connects.
 */
function isKnownOnlyByCertificate({ authorityKey, hostKey }: SshEntry): boolean {
  return authorityKey !== undefined && hostKey === undefined;
}

/** The secrets that `ssh` could get only through a file or a prompt. */
const SSH2_ONLY_KEYS = ["privateKey", "privateKeyPassword", "password"];

/** Returns what the `ssh` program needs for this connection, or undefined if that program must not be used. */
function findSshProgramSettings({
  connection,
  destination,
  entry,
}: OpenSshHost): SshProgramSettings | undefined {
  // Without this text, `ssh` cannot be made to read the same configuration as the lookup.
  if (entry.configText === undefined) return undefined;
  if (SSH2_ONLY_KEYS.some((key) => connection[key] !== undefined)) return undefined;
  // `ssh` may paste the user's name into a local shell command.
  if (!isPlainWord(connection["user"] ?? "root")) return undefined;
  return { destination, configuredHost: entry.host, configText: entry.configText, routeId: entry.routeId };
}
