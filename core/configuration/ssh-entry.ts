/**
 * Translates what OpenSSH on this machine knows about a host, its `SshEntry`, into the fields of a connection.
 * `connections.ts` decides where those fields take precedence.
 */
import { existsSync } from "node:fs";
import { omitUndefined } from "../engine/json";
import { resolveLocalPath, toPortablePath } from "../host/local-path";
import { DEFAULT_SSH_PORT } from "./known-hosts";
import type { SshConfigLookup, SshEntry } from "./openssh";

type Settings = Readonly<Record<string, unknown>>;

/**
 * @param fallbackUser the user if neither the settings nor OpenSSH name one
 * @returns undefined if OpenSSH is not installed, or if the host is malformed, which the schema reports later
 */
export function lookUpSshEntry(
  askOpenSsh: SshConfigLookup,
  { host, user, port }: Settings,
  fallbackUser?: unknown,
): SshEntry | undefined {
  if (!isPlainWord(host) || includesPortOrUser(host)) return undefined;
  return askOpenSsh(
    omitUndefined({
      host,
      user: isPlainWord(user) ? user : undefined,
      port: typeof port === "number" ? port : undefined,
      defaultUser: isPlainWord(fallbackUser) ? fallbackUser : undefined,
    }),
  );
}

/**
 * Whether a name is safe to pass on. `ssh` pastes the host and the user into the operator's local commands (`%h`,
 * `%r`), where a shell reads them.
 */
export function isPlainWord(value: unknown): value is string {
  return typeof value === "string" && /^[\w.:][\w.:%@-]*$/.test(value);
}

/** Matches `zk1:22` and `ops@zk1`, but no IPv6 address. */
function includesPortOrUser(host: string): boolean {
  return /^[^:]+:\d+$/.test(host) || host.includes("@");
}

/**
 * Returns the settings with OpenSSH's address and port. The user, the host key and the login come from OpenSSH only if
 * the settings have none. OpenSSH's defaults, such as port 22, are not copied, so that the stack's state does not depend on
 * who runs Pulumi.
 * @param fallbackUser the user if neither the settings nor OpenSSH name one
 */
export function addSshEntry(settings: Settings, entry: SshEntry, fallbackUser: unknown): Settings {
  const hasHostKey = settings["hostKey"] !== undefined || settings["insecureIgnoreHostKey"] === true;
  const hasLogin = LOGIN_KEYS.some((key) => settings[key] !== undefined);
  const endpoint = omitUndefined({
    host: entry.host,
    port: entry.port === DEFAULT_SSH_PORT ? undefined : entry.port,
    user: settings["user"] ?? entry.user ?? fallbackUser,
    hostKey: hasHostKey ? undefined : selectHostKey(entry),
    hostKeyAlias: entry.hostKeyAlias,
  });
  if (hasLogin) return { ...settings, ...endpoint };
  return { ...settings, ...endpoint, ...toLoginSettings(entry) };
}

function selectHostKey({ hostKey, probeHostKey }: SshEntry): string | undefined {
  return probeHostKey ? probeHostKey() : hostKey;
}

/** With any of these settings, the user has chosen how to log in. */
const LOGIN_KEYS = ["privateKey", "privateKeyFile", "password", "agentSocketPath"];

/**
 * Matches the key files that `ssh -G` lists if the configuration names none. They are not copied into the connection.
 * Without `privateKeyFile`, the built-in client tries all default keys that it supports. With it, the client would try
 * only that file, which may be of a type that it cannot use.
 */
const DEFAULT_KEY_FILE_PATTERN = /^~\/\.ssh\/id_(rsa|dsa|xmss|(ecdsa|ed25519)(_sk)?)$/;

function toLoginSettings({ keyFiles, agent }: SshEntry): Settings {
  const configuredFiles = keyFiles.filter((file) => !DEFAULT_KEY_FILE_PATTERN.test(file));
  const keyFile = configuredFiles.find((file) => existsSync(resolveLocalPath(file)));
  return omitUndefined({
    privateKeyFile: keyFile === undefined ? undefined : toPortablePath(keyFile),
    agentSocketPath: agent === undefined ? undefined : toPortablePath(agent),
  });
}

/**
 * Converts the host's ProxyJump into nested `proxy` connections, with the last jump host outermost. For example,
 * `ops@first:2222,second` becomes `{ host: "second", proxy: { host: "first", user: "ops", port: 2222 } }`.
 * @param destination the name by which the host was looked up
 * @returns undefined if the host has no jump host
 */
export function toProxyChain({ jumps }: SshEntry, destination: string): Settings | undefined {
  let proxy: Settings | undefined;
  for (const jump of jumps) {
    const [, user, host, port] = JUMP_HOST_PATTERN.exec(jump) ?? [];
    if (host === undefined) continue;
    // A ProxyJump under `Host *` also applies to the jump host, which must not become its own jump host.
    if (host === destination) continue;
    proxy = omitUndefined({ host, user, port: port === undefined ? undefined : Number(port), proxy });
  }
  return proxy;
}

/** Captures the user, host and port of `bastion`, `ops@bastion:2222` or `ssh://ops@[2001:db8::1]:2222`. */
const JUMP_HOST_PATTERN = /^(?:ssh:\/\/)?(?:(.+)@)?\[?([^\]]+?)\]?(?::(\d+))?$/;
