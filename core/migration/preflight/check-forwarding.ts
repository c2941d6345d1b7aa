/**
 * Checks the limitations of a forwarded port, where the server sees the old host as the client, and the client believes
 * that it talks to the old host. Pure.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { getKnownValue } from "../../engine/fact";
import { formatClient, type Client } from "../../zookeeper/observation/clients";
import type { EnsembleFacts } from "../../zookeeper/observation/observe";
import type { Ensemble, EnsemblePair } from "../../zookeeper/server/ensemble";
import { listPortPairs } from "../../zookeeper/server/forwarding-pairs";

/** @param limit the new servers' `maxClientCnxns`, where 0 means unlimited */
export function checkConnectionLimit(clients: readonly Client[], limit: number): Problem[] {
  if (limit <= 0 || clients.length < limit) return [];
  return [
    {
      code: "forwarding-too-many-connections",
      where: "target.zooCfg.maxClientCnxns",
      message:
        `the source's connections reach the limit of ${limit} for each address. ` +
        "With forwardClientPort, they may all come through one old host.",
      fix: `Set it to ${2 * clients.length}, or to 0 for no limit.`,
    },
  ];
}

/** Checks where the old servers run, which no setting of the target can change. */
export function checkTopologyAllowsForwarding(source: EnsembleFacts, target: Ensemble): Problem[] {
  return source.servers.flatMap(({ server: { name, address }, seen }) => [
    ...(getKnownValue(seen?.config)?.container
      ? [cannotForwardProblem(name, "a server in a container with its own network")]
      : []),
    ...(target.servers.some((server) => server.address === address)
      ? [cannotForwardProblem(name, "a host of both ensembles")]
      : []),
  ]);
}

const cannotForwardProblem = defineProblem("forwarding-unsupported", (where: string, found: string) => ({
  where,
  found,
  expected:
    "for forwardClientPort, an old server that uses its host's network and shares no host with the target",
  fix: "Run the container in the host's network, or give the target separate hosts. Or set forwardClientPort: false, and declare every client under consumers, so that it is given the new addresses.",
}));

/** A plain or TLS port is forwarded only if both ensembles offer that kind of port to other hosts. */
export function checkPortsForwarded(move: EnsemblePair, clients: readonly Client[]): Problem[] {
  const forwarded = listPortPairs(move).map(([port]) => port);
  const others = clients.filter(({ own }) => !forwarded.includes(own.port));
  const found = new Map(others.map((client) => [formatClient(client), client.own.port]));
  return [...found].map(([where, port]) => ({
    code: "forwarding-port-unmatched",
    where,
    message:
      `a client uses port ${port}, which would not be forwarded. ` +
      "A plaintext or TLS client port is forwarded only if both source and target offer that kind of port to other hosts.",
    fix: "Give the target a client port of the same kind (plaintext or TLS), or switch this client to the kind that both ensembles offer. Then run the same command again.",
  }));
}
