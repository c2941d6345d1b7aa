/** Installs Java with `@pulumi/command`, on the connections of a migration. */
import { join } from "node:path";
import { remote, type types } from "@pulumi/command";
import type { Output } from "@pulumi/pulumi";
import type { Problem } from "../core/engine/errors";
import type { Connection, Hosts } from "../core/host/contract";
import { buildCommandLine } from "../core/host/quote";
import { readShellText } from "../core/host/script";
import { checkConnection } from "../core/host/ssh/login";
import { selectCredentials } from "../core/host/ssh/auth-methods";
import { throwIfProblems } from "../providers/wiring";

/**
 * One `remote.Command` for each host. It runs again if the host's connection changes. Deleting it removes nothing.
 * @returns the version of each host's Java, such as `17.0.15`
 * @throws RunError for a connection without a host key or a login, or with two jump hosts
 */
export function installJava(hosts: Hosts): Record<string, Output<string>> {
  const entries = Object.entries(hosts);
  throwIfProblems(
    entries.flatMap(([name, host]) =>
      checkRemoteConnection(host.connection, `target.hosts.${name}.connection`),
    ),
  );
  return Object.fromEntries(
    entries.map(([name, { connection, sudo = false }]) => {
      // The credentials need no marking, because `remote.Command` makes the whole connection a secret.
      const { stdout } = new remote.Command(`java-${name}`, {
        connection: {
          ...toRemoteConnection(connection),
          ...(connection.proxy && { proxy: toRemoteConnection(connection.proxy) }),
        },
        // Run `sh`, the only program that sudo must allow, and send the script on stdin so that errors do not quote all
        // of it.
        create: buildCommandLine(["sh", "-s"], sudo),
        stdin: `${readShellText(join(__dirname, "install-java.sh"))}\n`,
        // Do not pass the previous output as environment variables: sshd refuses them, and every update would warn.
        addPreviousOutputInEnv: false,
      });
      // Take the version from the last line, because the login shell may print its own output first.
      return [name, stdout.apply((printed) => /java=(\S+)$/.exec(printed)?.[1] ?? "unknown")];
    }),
  );
}

/** `@pulumi/command` accepts any host key if it is given none. So a missing one must be refused here. */
function checkRemoteConnection(connection: Connection, where: string): Problem[] {
  const problems = checkConnection(connection, where);
  if (connection.systemSsh?.().isRequired || connection.sudoPassword !== undefined)
    problems.push({
      code: "java-login-unsupported",
      where,
      found: "a login that needs the OpenSSH client or a password for sudo",
      expected: "a key or a password, and sudo without one, which are the limits of @pulumi/command",
      fix: "Install Java on this host yourself. The migration has no such limit.",
    });
  if (!connection.proxy?.proxy) return problems;
  return [
    ...problems,
    {
      code: "jump-hosts-nested",
      where: `${where}.proxy`,
      found: "a jump host behind another one",
      expected: "at most one jump host, which is the limit of @pulumi/command",
      fix: "Install Java on this host yourself. The migration has no such limit.",
    },
  ];
}

function toRemoteConnection(connection: Connection): types.input.remote.ProxyConnectionArgs {
  const { host, port, user, dialErrorLimit, perDialTimeout, insecureIgnoreHostKey } = connection;
  const hostKey = insecureIgnoreHostKey ? undefined : connection.hostKey;
  return { host, port, user, dialErrorLimit, perDialTimeout, hostKey, ...selectCredentials(connection) };
}
