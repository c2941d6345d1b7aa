/** Installs Java with `@pulumi/command`, on the connections of a migration. */
import { remote, type types } from "@pulumi/command";
import type { Output } from "@pulumi/pulumi";
import type { Problem } from "../core/engine/errors";
import type { Connection, Hosts } from "../core/host/contract";
import { commandLine } from "../core/host/quote";
import { checkConnection } from "../core/host/ssh/login";
import { oneLogin } from "../core/host/ssh/ways-in";
import { refuse } from "./stack-configuration";

/**
 * One `remote.Command` for each host. It runs again if the host's connection changes. Deleting it removes nothing.
 * @returns the version of each host's Java, such as `17.0.15`
 * @throws RunError for a connection without a host key or a login, or with two jump hosts
 */
export function installJava(hosts: Hosts): Record<string, Output<string>> {
  const entries = Object.entries(hosts);
  refuse(entries.flatMap(([name, host]) => checkRemote(host.connection, `target.hosts.${name}.connection`)));
  return Object.fromEntries(
    entries.map(([name, { connection, sudo = false }]) => {
      // `remote.Command` makes the whole connection a secret.
      const { stdout } = new remote.Command(`java-${name}`, {
        connection: { ...oneHop(connection), ...(connection.proxy && { proxy: oneHop(connection.proxy) }) },
        // sudo need only allow sh, as for the migration. Errors quote the command, so the script is not in it.
        create: commandLine(["sh", "-s"], sudo),
        stdin: INSTALL_JAVA,
        // sshd would refuse the variables, and each update would warn of that.
        addPreviousOutputInEnv: false,
      });
      // The login shell may have printed something before.
      return [name, stdout.apply((printed) => /java=(\S+)$/.exec(printed)?.[1] ?? "unknown")];
    }),
  );
}

/** `@pulumi/command` accepts any host key if it is given none. So a missing one must be refused here. */
function checkRemote(connection: Connection, where: string): Problem[] {
  const problems = checkConnection(connection, where);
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

function oneHop(connection: Connection): types.input.remote.ProxyConnectionArgs {
  const { host, port, user, dialErrorLimit, perDialTimeout, insecureIgnoreHostKey } = connection;
  const hostKey = insecureIgnoreHostKey ? undefined : connection.hostKey;
  return { host, port, user, dialErrorLimit, perDialTimeout, hostKey, ...oneLogin(connection) };
}

/**
 * Leaves a Java 8 or newer as it is. Refuses an older one: a second Java could become the default of other programs.
 * The shell reads this from its standard input. So it is one function, which runs only if it has arrived whole, and whose
 * programs cannot read the rest of it.
 */
const INSTALL_JAVA = /* sh */ `
fail() { echo "found $1; expected $2. $3" >&2; exit 1; }
has() { command -v "$1" >/dev/null; }

with_apt() {
  # needrestart would restart the host's services.
  export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 NEEDRESTART_MODE=l
  apt-get -qq update || echo "apt-get update failed. Going on with the package lists of this host." >&2
  for package in openjdk-17-jre-headless openjdk-11-jre-headless openjdk-8-jre-headless; do
    apt-cache policy "$package" | grep -q 'Candidate: [0-9]' || continue
    apt-get -qq -y --no-install-recommends --no-remove -o DPkg::Lock::Timeout=300 install "$package" ||
      fail "that apt-get cannot install $package" "that it can" "Correct what it says above, and run this again."
    return
  done
  fail "no OpenJDK 17, 11 or 8 in the sources of apt" "one of them" "Correct the sources, or install Java yourself."
}

with_rpm() {
  for package in java-17-openjdk-headless java-17-amazon-corretto-headless java-11-openjdk-headless java-1.8.0-openjdk-headless; do
    "$1" -q -y list "$package" >/dev/null || continue
    "$1" -q -y install "$package" ||
      fail "that $1 cannot install $package" "that it can" "Correct what it says above, and run this again."
    return
  done
  fail "no OpenJDK 17, 11 or 8 in the repositories of $1" "one of them" "Correct the repositories, or install Java yourself."
}

main() {
  export LC_ALL=C
  if ! has java; then
    [ "$(id -u)" = 0 ] || fail "a login that is not root" "root, or a user with sudo" "Set ssh: { sudo: true }."
    if has apt-get; then with_apt
    elif has dnf; then with_rpm dnf
    elif has yum; then with_rpm yum
    else fail "no apt-get, dnf or yum" "one of them" "Install Java yourself."
    fi
  fi
  version=$(java -version 2>&1 | sed -n 's/.* version "\\([^"]*\\)".*/\\1/p')
  case $version in
    "") fail "a java that does not start" "a Java 8, 11 or 17 runtime" "See what java -version prints on this host." ;;
    1.[0-7].*) fail "Java $version" "Java 8 or newer" "Replace it yourself: other programs may depend on it." ;;
  esac
  echo "java=$version"
}

main </dev/null
`;
