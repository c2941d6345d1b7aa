/**
 * Completes the connections of a stack's hosts. Missing settings come from the stack's `ssh`, then from OpenSSH on this
 * machine. So if `ssh zk1` works for the user, `host: zk1` is enough.
 *
 * The key of a host comes only from its argument or from known_hosts.
 */
import { existsSync } from "node:fs";
import { userInfo } from "node:os";
import { isMap } from "../arguments/schema-lookup";
import { defineProblem, type Problem } from "../engine/errors";
import { resolveLocalPath, toPortablePath } from "../host/local-path";
import type { SshConfigLookup, SshEntry } from "./openssh";

export type PlainObject = Readonly<Record<string, unknown>>;

/** Settings for a connection that does not have its own. */
interface Login {
  readonly shared: PlainObject;
  /** The user, if neither an argument nor OpenSSH names one. */
  readonly otherwiseUser?: unknown;
  /** How many jump hosts were followed so far. */
  readonly jumps: number;
}

/**
 * Without a limit, a ProxyJump for all hosts would recurse forever, because it also applies to the jump host itself.
 */
const MAX_JUMP_HOSTS = 5;

export class ConnectionResolver {
  /** Problems with OpenSSH settings that are not supported. */
  readonly problems: Problem[] = [];

  constructor(
    private readonly ask: SshConfigLookup,
    private readonly shared: PlainObject,
  ) {}

  /**
   * @param where its path in the arguments
   * @param written as the user has written it. If it is not a map, it is returned as it is: the schema refuses
   * it later.
   */
  complete(where: string, written: unknown): unknown {
    return this.completeWithLogin({ shared: this.shared, jumps: 0 }, where, written);
  }

  private completeWithLogin(login: Login, where: string, written: unknown): unknown {
    if (!isMap(written)) return written;
    // A jump host inherits the shared settings, except for `proxy`, which would make it its own jump host.
    const { proxy: sharedProxy, ...shared } = login.shared;
    const { proxy = sharedProxy, ...given } = { ...shared, ...written };
    const entry = this.lookUpSshEntry(given);
    const connection = entry
      ? { ...given, ...toConnectionSettings(given, entry, login.otherwiseUser) }
      : given;
    const jumps = login.jumps + 1;
    const addJumpHost = (jump: unknown, by: Omit<Login, "jumps">) => ({
      ...connection,
      proxy: this.completeWithLogin({ ...by, jumps }, `${where}.proxy`, jump),
    });
    if (proxy !== undefined) return addJumpHost(proxy, { ...login, shared });
    if (entry?.proxyCommand !== undefined) this.problems.push(proxyCommandProblem(where, entry.proxyCommand));
    const jump = jumps <= MAX_JUMP_HOSTS ? toProxyChain(entry?.jumps ?? [], given["host"]) : undefined;
    if (jump === undefined) return connection;
    // This jump host comes from OpenSSH's configuration, so its user does too.
    const { user = userInfo().username, ...others } = shared;
    return addJumpHost(jump, { shared: others, otherwiseUser: user });
  }

  private lookUpSshEntry({ host, user, port }: PlainObject): SshEntry | undefined {
    // OpenSSH is not asked about a host that the schema refuses later.
    if (typeof host !== "string" || !/^[\w.:][\w.:%-]*$/.test(host) || /^[^:]+:\d+$/.test(host))
      return undefined;
    return this.ask({
      host,
      ...(typeof user === "string" ? { user } : {}),
      ...(typeof port === "number" ? { port } : {}),
    });
  }
}

/** Leaves out the defaults, so that the stack's state does not depend on the user who runs Pulumi. */
function toConnectionSettings(given: PlainObject, entry: SshEntry, otherwiseUser: unknown): PlainObject {
  const { host, port, hostKey } = entry;
  const user = given["user"] ?? entry.user ?? otherwiseUser;
  const hasKey = given["hostKey"] !== undefined || given["insecureIgnoreHostKey"] === true;
  return {
    host,
    ...(port === 22 ? {} : { port }),
    ...(user === undefined ? {} : { user }),
    ...(hasKey || hostKey === undefined ? {} : { hostKey }),
    ...(LOGIN_KEYS.some((key) => given[key] !== undefined) ? {} : toLoginSettings(entry)),
  };
}

const LOGIN_KEYS = ["privateKey", "privateKeyFile", "password", "agentSocketPath"];

/** Omits the default key files, which are tried anyway. */
function toLoginSettings({ keyFiles, agent }: SshEntry): PlainObject {
  const own = keyFiles.filter((file) => !/^~\/\.ssh\/id_(\w+)$/.test(file));
  const privateKeyFile = own.find((file) => existsSync(resolveLocalPath(file)));
  return {
    ...(privateKeyFile === undefined ? {} : { privateKeyFile: toPortablePath(privateKeyFile) }),
    ...(agent === undefined ? {} : { agentSocketPath: toPortablePath(agent) }),
  };
}

/**
 * Converts ProxyJump entries such as `ops@first:2222` into nested `proxy` connections, with the last jump host
 * outermost.
 */
function toProxyChain(jumps: readonly string[], host: unknown): PlainObject | undefined {
  return jumps.reduce<PlainObject | undefined>((proxy, jump) => {
    const [, user, name, port] = /^(?:ssh:\/\/)?(?:(.+)@)?\[?([^\]]+?)\]?(?::(\d+))?$/.exec(jump) ?? [];
    if (name === undefined || name === host) return proxy;
    return {
      host: name,
      ...(user === undefined ? {} : { user }),
      ...(port === undefined ? {} : { port: Number(port) }),
      ...(proxy === undefined ? {} : { proxy }),
    };
  }, undefined);
}

const proxyCommandProblem = defineProblem("proxy-command-unsupported", (where: string, command: string) => ({
  where: `${where}.proxy`,
  found: `a ProxyCommand in the configuration of SSH, which is not supported: ${command}`,
  expected: "a jump host",
  fix: "Use ProxyJump there, or set ssh.proxy here.",
}));
