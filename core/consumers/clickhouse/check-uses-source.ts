/**
 * Checks before a migration that a ClickHouse server uses the source, and that the repointing will reach every reference to the
 * source. Pure.
 *
 * A server has a main ZooKeeper ensemble, and may have auxiliary ones. Each is a list of *nodes* (ZooKeeper servers) in its
 * configuration. The rules are:
 *
 * 1. At least one of those ensembles names the source.
 * 2. For each that does, the edit will replace all nodes, and the server is really connected to the source.
 * 3. No other ensemble names the source's servers by other addresses, because it would not be repointed.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { nodesNotFoundProblem, type ConfiguredServer } from "./check-configuration";
import { checkEditReachesAllNodes } from "./check-edit-complete";
import { formatNodes, type Node, type NodeClassifier } from "./config-file";
import { toElementPath, type LoadedConfig } from "./loaded-config";
import type { SourceConnection } from "./observe-connection";
import type { Preflight } from "./observe-preflight";

/** Nodes, by ClickHouse's name for their ensemble. */
type NodesByEnsemble = ReadonlyMap<string, readonly Node[]>;

export function checkUsesSource(
  server: ConfiguredServer,
  { sourceConnection, ensemblesNamingSourceByAlias }: Preflight,
): Problem[] {
  const { loadedConfig, classifyNodes } = server.configuration;
  if (loadedConfig.state === "file unreadable") return [...loadedConfig.error.problems];
  // `check.ts` refuses a server that cannot be queried, with the reason for that.
  if (loadedConfig.state === "query failed") return [];

  const loaded = loadedConfig.config;
  const sourceEnsembles = findSourceEnsembles(loaded, classifyNodes, sourceConnection);
  if (sourceEnsembles.size === 0) return [nodesNotFoundProblem(server, "source")];

  const problems: Problem[] = [];
  for (const [ensemble, nodes] of sourceEnsembles)
    problems.push(...checkEditReachesAllNodes(server, ensemble, nodes));
  problems.push(...checkConnectedToSource(server.name, sourceEnsembles, sourceConnection));
  for (const ensemble of ensemblesNamingSourceByAlias)
    problems.push(aliasedSourceProblem(server.name, ensemble, loaded.ensembles.get(ensemble) ?? []));
  return problems;
}

/** Finds the ensembles that name a server of the source. */
function findSourceEnsembles(
  loaded: LoadedConfig,
  classifyNodes: NodeClassifier,
  connection: SourceConnection,
): NodesByEnsemble {
  const sourceEnsembles = new Map([...loaded.ensembles].filter(([, nodes]) => classifyNodes(nodes).isFrom));
  // Older versions cannot list their ZooKeeper sessions.
  if (connection.kind !== "sessions") return sourceEnsembles;
  // The attribute `hide_in_preprocessed` can hide an ensemble from the loaded configuration, but not from the sessions.
  for (const { ensemble, node, isOnSource } of connection.sessions) {
    if (isOnSource && !loaded.ensembles.has(ensemble)) sourceEnsembles.set(ensemble, [node]);
  }
  return sourceEnsembles;
}

/** Reports a missing connection, or each session that should be on the source but is elsewhere. */
function checkConnectedToSource(
  name: string,
  sourceEnsembles: NodesByEnsemble,
  connection: SourceConnection,
): Problem[] {
  if (connection.kind === "not connected") return [notOnSourceProblem(name, connection.finding)];
  if (connection.kind !== "sessions") return [];
  return connection.sessions
    .filter(({ ensemble, isOnSource }) => sourceEnsembles.has(ensemble) && !isOnSource)
    .map(({ node }) =>
      notOnSourceProblem(name, `ClickHouse uses ${formatNodes([node])}, which is not a server of the source`),
    );
}

const notOnSourceProblem = defineProblem("clickhouse-not-on-source", (where: string, finding: string) => ({
  where,
  message: `${finding}. Every replica must be connected to the source.`,
  fix: "If its files have changed since it started, restart it. Otherwise look for the cause in its log.",
}));

const aliasedSourceProblem = defineProblem(
  "clickhouse-source-by-other-address",
  (where: string, ensemble: string, nodes: readonly Node[]) => ({
    where,
    message:
      `${toElementPath(ensemble)} names the old servers too, by other addresses or ports: ` +
      `${formatNodes(nodes)}. It would not be repointed.`,
    fix:
      "Write the addresses that the source's hosts have in the arguments into that element, with the same port " +
      "as in the other elements.",
  }),
);
