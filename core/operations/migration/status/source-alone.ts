/** Asks a source whether it serves, if nothing is known about it but its hosts and its client port. Changes nothing. */
import { NO_MIGRATION_ID } from "../../../migration/discovery/ensemble-hosts";
import { withRuntime } from "../../../migration/session/runtime";
import { shortenConnectTimeouts } from "../../../migration/session/short-timeouts";
import type { WrittenExisting } from "../../../zookeeper/config/args";
import { buildReadOnlyEnsemble, discoverExistingEnsemble } from "../../../zookeeper/observation/discover";
import { verifyServing, type ServingVerification } from "../../../zookeeper/observation/verify-serving";

export type SourceLocation = Pick<WrittenExisting, "hosts" | "clientPort">;

/** No server is started or stopped here. Giving the discovery a shell command that always fails keeps it from looking for real ones. */
const UNUSED_COMMANDS = { start: "false", stop: "false" };

/** Stopped servers do not reveal their data directory. An ensemble must have one, although it is not read here. */
const UNUSED_DATA_DIR = "/";

export function observeSource({ hosts, clientPort }: SourceLocation): Promise<ServingVerification> {
  return withRuntime(
    { migration: NO_MIGRATION_ID, hosts: [shortenConnectTimeouts(hosts)] },
    async (runtime) => {
      const connectedHosts = Object.keys(hosts).map((name) => runtime.host(name));
      const discovered = await discoverExistingEnsemble(connectedHosts, { clientPort, ...UNUSED_COMMANDS });
      const dataDir = discovered.dataDir ?? UNUSED_DATA_DIR;
      const ensemble = buildReadOnlyEnsemble({ hosts, clientPort }, { ...discovered, dataDir });
      return verifyServing(ensemble.withHosts(runtime));
    },
  );
}
