/**
 * Checks that a change to an ensemble that we manage locks out none of its clients: the servers must keep their SASL
 * logins, their TLS port and their certificate authorities. The login that a change tries afterwards cannot show this,
 * because it takes its credentials from the new files, whereas the real clients still have the old ones.
 */
import { isFailedRequest } from "../../../engine/ask";
import { defineProblem, Refusal, type Problem } from "../../../engine/errors";
import { unobservedProblem } from "../../../engine/unknown-answers";
import type { EnsembleArgs } from "../../../zookeeper/config/args";
import { getConfiguredSettings } from "../../../zookeeper/config/config-files";
import { JAAS } from "../../../zookeeper/config/settings";
import { canBeZooKeeper, findServerProcesses } from "../../../zookeeper/discovery/process";
import { readRunningConfig } from "../../../zookeeper/discovery/running-config";
import {
  readCredentials,
  toPlannedServerConfig,
  toRunningServerConfig,
} from "../../../zookeeper/security/credentials";
import type { Server } from "../../../zookeeper/server/ensemble";
import { compareCredentials } from "./compare-credentials";

const TLS_PORT = "secureClientPort";

/** Compares each running server with what the new arguments would make of it. */
export async function compareSecurityOfChange(
  servers: readonly Server[],
  args: EnsembleArgs,
): Promise<Problem[]> {
  const problems = await Promise.all(servers.map((server) => compareServerSecurity(server, args)));
  return problems.flat();
}

async function compareServerSecurity({ host, endpoint }: Server, args: EnsembleArgs): Promise<Problem[]> {
  const process = (await findServerProcesses(endpoint)).find(canBeZooKeeper);
  const config = await readRunningConfig(host, process);
  if (isFailedRequest(config)) return [unobservedProblem(host.name, "its server's settings", config)];
  // If the current configuration is gone or damaged, there is nothing to compare with, and the change may be what
  // repairs it. The same goes for the credentials below.
  if (!process || config.state !== "known") return [];

  const tlsPort = config.value.entries.get(TLS_PORT);
  const keepsTlsPort = tlsPort === undefined || tlsPort === getConfiguredSettings(args).get(TLS_PORT);
  if (!keepsTlsPort && !args.notInherited.includes(TLS_PORT))
    return [tlsPortClosedProblem(host.name, tlsPort)];

  const current = await readCredentials(toRunningServerConfig(host, process, config.value)).catch(
    ignoreRefusal,
  );
  if (!current) return [];
  const planned = await readCredentials(toPlannedServerConfig(host, args));
  const removesLogins = current.login && !planned.server.settings.has(JAAS);
  if (removesLogins && !args.notInherited.includes(JAAS)) return [loginsRemovedProblem(host.name)];
  return compareCredentials([current], [planned], args);
}

function ignoreRefusal(error: unknown): undefined {
  if (error instanceof Refusal) return undefined;
  throw error;
}

const loginsRemovedProblem = defineProblem("change-removes-logins", (where: string) => ({
  where,
  message:
    "the server takes SASL logins now, and would have no JAAS file after the change. A failed login ends a Java client for good.",
  fix: `Put ${JAAS} back into the ensemble's jvm.flags. If no client logs in any more, set its notInherited: [${JAAS}].`,
}));

const tlsPortClosedProblem = defineProblem("change-closes-tls-port", (where: string, port: string) => ({
  where,
  message: `the server takes TLS clients on port ${port} now, and would not after the change.`,
  fix: `Set ${TLS_PORT} to ${port} in the ensemble's zooCfg. If no client uses that port any more, set its notInherited: [${TLS_PORT}].`,
}));
