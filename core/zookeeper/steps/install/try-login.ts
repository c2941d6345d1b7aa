/**
 * Tests a real login before a move pauses writes, and before a changed server starts. A client whose login fails gets
 * AuthFailed, after which a Java client never reconnects, not even after a rollback.
 *
 * The real servers cannot be used for the test: those of a move must not be written to, and a changed one would already
 * be turning clients away. Instead, each host briefly runs an empty standalone server with the same settings and files,
 * and ZooKeeper's own client logs in with the host's certificate and either a password from the JAAS file or the host's keytab.
 */
import { listHostNames } from "../../../arguments/hosts";
import { Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { joinHostAndPort } from "../../../host/host-and-port";
import { defineScript } from "../../../host/script";
import { findFreePort } from "../../../host/sockets";
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { formatJavaProperties, getConfiguredSettings } from "../../config/config-files";
import { listTlsPrefixes } from "../../config/releases";
import { JAAS } from "../../config/settings";
import { readCredentials, toPlannedServerConfig } from "../../security/credentials";
import { createAlwaysApplyObserver } from "../definition/define-step";
import { defineInstallStep } from "./define";
import { buildTrialClient, buildTrialServerConfig } from "./login-trial-config";

/**
 * Plans a trial login on each host. Returns no steps if the ensemble's clients need neither a login nor TLS.
 * @param names the hosts, which must have their release and `files` by then. @default all
 */
export function tryLoginSteps(installed: EnsembleArgs, names = listHostNames(installed.hosts)): Step[] {
  const settings = getConfiguredSettings(installed);
  if (!settings.has(JAAS) && !listTlsPrefixes(settings).includes("ssl")) return [];
  return names.map((host) =>
    tryLogin.step({ installed }, { id: `try a login on ${host}`, host, params: {} }),
  );
}

/** The search for a free port for the trial server begins here. */
const SPARE_PORT = 21820;

/** The JVM flags that the trial gets: `--add-opens` and the like, and every `-D` property except those of JMX. */
const COPIED_FLAGS = /^(-D(?!com\.sun\.man)|--add-)/;

export const tryLoginScript = defineScript<{
  home: string;
  user: string;
  service: string;
  javaHome?: string;
  endpoint: string;
  args: readonly string[];
}>(__dirname, "scripts/try-login.sh").returning((output) => ({
  schemes: output.all("acl"),
  errors: output.all("error"),
}));

export const tryLogin = defineInstallStep({
  kind: "zk.tryLogin",
  role: "check",
  preview: { name: "a client's login", runs: "unlessHostsChange" },
  describe: () => ({
    action: "try a client's login against a temporary server with the same settings",
  }),
  observe: createAlwaysApplyObserver("it works", "not tried yet"),
  async apply({ host, installed, log }) {
    const port = await findFreePort(host, SPARE_PORT);
    const credentials = await readCredentials(toPlannedServerConfig(host, installed));
    const client = await buildTrialClient(credentials);
    if (credentials.tls.ssl && !client.usesTls)
      log("TLS is not tried: the server does not take its own certificate from a client");
    const serverConfig = buildTrialServerConfig(
      credentials,
      client.usesTls ? "secureClientPort" : "clientPort",
      port,
    );
    const files = [formatJavaProperties(serverConfig), formatJavaProperties(client.entries), client.jaas];
    const flags = installed.jvm.flags
      .flatMap((flag) => flag.split(/\s+/))
      .filter((flag) => COPIED_FLAGS.test(flag));
    const params = {
      home: getReleaseDirectory(installed),
      user: installed.runAs,
      service: installed.service,
      javaHome: installed.jvm.javaHome,
      endpoint: joinHostAndPort(host.address, port),
      args: flags,
    };
    const { schemes, errors } = await host.query(tryLoginScript, params, {
      // The script reads one file from each line.
      stdin: files.map((file) => `${Buffer.from(file).toString("base64")}\n`).join(""),
      ownChannel: true,
      timeoutMs: 180_000,
    });
    // The script prints the scheme of the root's ACL, `world`, which shows that the client could read at all. It also
    // prints the scheme of each identity that the server has granted the client.
    if (["world", ...client.schemes].every((scheme) => schemes.includes(scheme))) return;
    throw new Refusal([
      {
        code: "login-trial-failed",
        where: host.name,
        message:
          `a client cannot log in: ${errors.join("; ") || `no identity of ${client.schemes.join(" and ")}`}. ` +
          "The trial used this host's own keytab, password or certificate.",
        fix: `Check that ${installed.runAs} can read the files, and that authProvider.* is set. With Kerberos: the KDC, the clock, and whether the keytab is current.`,
      },
    ]);
  },
});
