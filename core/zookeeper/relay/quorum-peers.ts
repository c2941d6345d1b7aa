/**
 * Finds the quorum port of each server of the destination, to which the relay connects.
 *
 * A server's quorum address is in its own `server.N` line, but a configuration can be read only from a running server. Every
 * member's configuration has the lines of all members, so a stopped server's line is looked up in that of a running server.
 */
import { Refusal } from "../../engine/errors";
import { observeEnsemble, type ObservedServer } from "../observation/observe";
import { readMyid } from "../server/disable";
import type { Ensemble, Server } from "../server/ensemble";
import type { Peer } from "./peers";
import { findQuorumAddress } from "./served-tree";

/** Known for a running server, unknown if it cannot be read, and absent for a stopped server. */
type ConfigFact = ObservedServer["config"];

/**
 * @throws Refusal if a server is standalone
 * @throws MigrationError if a server's quorum address cannot be determined
 */
export async function findQuorumPeers(ensemble: Ensemble): Promise<Peer[]> {
  const { servers } = await observeEnsemble(ensemble, { findsSupervisors: false });
  const configs = servers.map(({ seen }) => seen?.config);
  const anyKnownConfig = configs.find((config) => config?.state === "known");
  return Promise.all(
    servers.map(async ({ server, seen }) => findPeer(ensemble.server(server.name), seen, anyKnownConfig)),
  );
}

/**
 * @param seen what was observed on the server's host, or undefined if the host is unreachable
 * @param anyKnownConfig the configuration of some running server, if one could be read
 */
async function findPeer(
  server: Server,
  seen: ObservedServer | undefined,
  anyKnownConfig: ConfigFact | undefined,
): Promise<Peer> {
  const isDown = !seen || seen.config.state === "absent";
  if (isDown && !anyKnownConfig) return toPlaceholderPeer(server);

  const id = await readMyid(server.host, server.ensemble.dataDir);
  // If there is still no configuration with this server's line, `findQuorumAddress` throws an error that says why.
  const quorum = findQuorumAddress({ server, seen: fillInConfig(seen, anyKnownConfig) }, id);
  if (!quorum) throw buildStandaloneRefusal(server.name);
  return { server, quorum };
}

/** Stands for a server of an ensemble that is down. The relay then reports that there is no leader. */
function toPlaceholderPeer(server: Server): Peer {
  return { server, quorum: { address: server.address, port: 0 } };
}

/** Substitutes another server's configuration if this server's own is not known. */
function fillInConfig(
  seen: ObservedServer | undefined,
  otherConfig: ConfigFact | undefined,
): ObservedServer | undefined {
  if (!seen || !otherConfig || seen.config.state === "known") return seen;
  return { ...seen, config: otherConfig };
}

function buildStandaloneRefusal(server: string): Refusal {
  return new Refusal([
    {
      code: "live-cannot-join",
      where: server,
      message:
        "this is a standalone server. " +
        "A live move, which copies the data while clients keep writing, must join an ensemble as an observer.",
      fix: "Set strategy: snapshot on the migration, which pauses writes while it copies the data.",
    },
  ]);
}
