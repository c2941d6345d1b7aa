/**
 * Builds the ssh_config lines for a connection that the `ssh` program makes, so that `ssh` accepts no other host key than the
 * connection's `hostKey`.
 *
 * The operator's own configuration may let `ssh` accept a host in two further ways: a command can supply more keys, and Kerberos
 * can vouch for the host instead of a key. For the host zk1, these lines turn both off:
 *
 *     Match originalhost zk1
 *       KnownHostsCommand=none
 *       GSSAPIKeyExchange=no
 *     Match all
 *
 * They do not apply to the jump hosts. `Match all` ends the block, so that the lines after it apply to every host again.
 */
import { spawnSync } from "node:child_process";

const OVERRIDES = ["KnownHostsCommand=none", "GSSAPIKeyExchange=no"];

/** Those of {@link OVERRIDES} that the installed `ssh` accepts. Probed once, on first use. */
let supportedOverrides: readonly string[] | undefined;

/**
 * The lines are needed even if `ssh -G` has shown neither setting, because a `Match` block of the operator's may apply only to
 * the actual login.
 */
export function buildHostKeyOnlyConfig(host: string): string {
  supportedOverrides ??= OVERRIDES.filter(isSupportedOption);
  if (supportedOverrides.length === 0) return "";
  const lines = supportedOverrides.map((option) => `  ${option}\n`);
  return `Match originalhost ${host}\n${lines.join("")}Match all\n`;
}

/** Some builds of OpenSSH lack these options, and reject a configuration that has them. */
function isSupportedOption(option: string): boolean {
  return spawnSync("ssh", ["-G", "-F", "/dev/null", "-o", option, "localhost"]).status === 0;
}
