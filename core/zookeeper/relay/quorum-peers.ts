/**
 * Finds the quorum port of each server of the destination, to which the relay connects.
 *
 * A server's quorum address is in its own `server.N` line, but a configuration can be read only from a running server. Every
 * member's configuration has the lines of all members, so a stopped server's line is looked up in that of a running server.
 *
 * | the server's own configuration | if that of some server is known | if none is known       |
 * | ------------------------------ | ------------------------------- | ---------------------- |
 * | known                          | its own is used                 |                        |
 * | unreadable                     | the known one is used           | an error that says why |
 * | absent: the server is stopped  | the known one is used           | a placeholder          |
 * | the host cannot be observed    | an error                        | a placeholder          |
 */
import { Refusal } from "../../engine/errors";
import { observeEnsemble, type ObservedServer } from "../observation/observe";
import { readMyid } from "../server/disable";
import type { Ensemble, Server } from "../server/ensemble";
import type { Peer } from "./peers";
import { isStandalone, lookUpQuorumAddress } from "./served-tree";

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

  // The read fails if the host is still unreachable.
  const id = seen ? seen.myid : await readMyid(server.host, server.ensemble.dataDir);
  if (isStandalone(seen)) throw buildStandaloneRefusal(server.name);
  return { server, quorum: lookUpQuorumAddress(server.name, chooseConfig(seen, anyKnownConfig), id) };
}

/**
 * Stands for a server of an ensemble that is down. Only a leader's port is ever dialled, so the missing port does not matter: the
 * relay finds no leader, and reports that.
 */
function toPlaceholderPeer(server: Server): Peer {
  return { server, quorum: { address: server.address, port: 0 } };
}

/** Returns the configuration in which to look up a server. If the result is not a known one, the lookup throws. */
function chooseConfig(
  seen: ObservedServer | undefined,
  anyKnownConfig: ConfigFact | undefined,
): ConfigFact | undefined {
  if (!seen) return undefined;
  if (seen.config.state === "known") return seen.config;
  return anyKnownConfig ?? seen.config;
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
