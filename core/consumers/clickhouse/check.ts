/**
 * Decides whether a ClickHouse cluster may be moved or repointed, from the facts that `observe.ts` has gathered. Pure. There are
 * two levels of strictness:
 *
 * - A migration should start only with a cluster that works. Its servers must use the source, their tables must be writable,
 *   and all replicas must be declared.
 * - A rollback or a repointing may be the very thing that repairs a broken or fenced cluster. It needs only files that can be
 *   edited.
 */
import { isDeepStrictEqual } from "node:util";
import type { Problem } from "../../engine/errors";
import type { EnsemblePair } from "../../zookeeper/server/ensemble";
import { isRollback, type ConsumerEndpoints } from "../driver";
import { checkSingleRoot } from "../single-root";
import type { ClickHouseArgs } from "./args";
import {
  checkFilesEditable,
  checkOtherFilesLoadable,
  nodesNotFoundProblem,
  type ConfiguredServer,
} from "./check-configuration";
import { checkUsesSource } from "./check-uses-source";
import { toServerAddresses } from "./config-file";
import type { Configuration } from "./configuration";
import { isServerHealthy, type ClickHouseFacts, type ReplicaServerFacts } from "./facts";
import { findReplicaProblems, type HealthProblem } from "./health";
import { toElementPath } from "./loaded-config";
import type { Preflight } from "./observe-preflight";
import type { UndeclaredReplica } from "./undeclared-replicas";

type ObservedMove = ConsumerEndpoints<ClickHouseArgs> & { readonly facts: ClickHouseFacts };

/** A server whose host could be read. */
type ReadServer = ReplicaServerFacts & ConfiguredServer;

/** @param healthMatters true for the first level above, and false for the second */
export function checkClickHouse(move: ObservedMove, healthMatters: boolean): Problem[] {
  const { servers, undeclared = [] } = move.facts;
  const checkServer = healthMatters ? checkServerWorks : checkServerFiles;
  const problems = servers.flatMap((server) =>
    wasHostRead(server) ? checkServer(move, server) : [hostUnreachableProblem(server)],
  );
  if (!healthMatters) return problems;
  if (!isRollback(move)) problems.push(...checkSingleCluster(move));
  return [...problems, ...undeclared.map(undeclaredReplicaProblem)];
}

function wasHostRead(server: ReplicaServerFacts): server is ReadServer {
  return server.configuration !== undefined;
}

/** The strict check of one server. */
function checkServerWorks(move: ObservedMove, server: ReadServer): Problem[] {
  const { name, queryProblem, replicas } = server;
  if (queryProblem) return [unhealthyProblem(name, queryProblem)];
  const setupProblems = checkSetup(move, server);
  const healthProblems = replicas ? findReplicaProblems(replicas) : [NOT_ANSWERING];
  return [
    ...requireFileToEdit(move, server, setupProblems),
    ...healthProblems.map((problem) => unhealthyProblem(name, problem)),
  ];
}

function checkSetup(move: ObservedMove, server: ReadServer): Problem[] {
  const { name, preflight } = server;
  // There are no preflight facts if the consumer has not been repointed since an earlier move.
  if (!preflight) return checkEditPossible(move, server);
  return [
    ...checkUsesSource(server, preflight),
    ...checkCanaryDatabaseExists(name, move.consumer, preflight),
    ...checkQueryClusterExists(name, move.consumer, preflight),
    ...checkEditPossible(move, server),
    ...checkOtherFilesLoadable(server, preflight),
  ];
}

/** The lenient check of one server, which need not answer queries. */
function checkServerFiles(move: ObservedMove, server: ReadServer): Problem[] {
  const { preflight } = server;
  const problems = checkEditPossible(move, server);
  // A broken file that is not edited would make the repointing take a healthy server out of service. An unhealthy server
  // has nothing to lose, and must not block a rollback.
  if (preflight && isServerHealthy(server)) problems.push(...checkOtherFilesLoadable(server, preflight));
  return requireFileToEdit(move, server, problems);
}

/** Returns the problems if there are any, because they usually explain a lack of files to edit. Otherwise reports such a lack. */
function requireFileToEdit({ from }: EnsemblePair, server: ReadServer, problems: Problem[]): Problem[] {
  if (problems.length > 0 || server.configuration.filesToEdit.length > 0) return problems;
  return [nodesNotFoundProblem(server, from.side)];
}

/** Checks that the content of each file can be edited, and that each file which has to change can be replaced on disk. */
function checkEditPossible(move: EnsemblePair, server: ReadServer): Problem[] {
  const contentProblems = checkFilesEditable(server);
  const paths = listPathsToChange(server.configuration, move);
  return [...contentProblems, ...paths.flatMap((path) => server.replaceProblemsByPath?.get(path) ?? [])];
}

/**
 * A file to edit may have the right nodes already. A migration changes every element that does not list exactly the target's
 * servers, and a rollback only those that still name the target.
 */
function listPathsToChange(
  { filesToEdit, files, classifyNodes }: Configuration,
  { to }: EnsemblePair,
): string[] {
  const mustElementChange = (path: string, element: string) => {
    const nodes = files.find((file) => file.path === path)?.elements.get(element) ?? [];
    return isRollback({ to })
      ? classifyNodes(nodes).isFrom
      : !isDeepStrictEqual(toServerAddresses(nodes), to.addresses);
  };
  return filesToEdit
    .filter(({ path, elements }) => elements.some((element) => mustElementChange(path, element)))
    .map(({ path }) => path);
}

function checkCanaryDatabaseExists(
  where: string,
  { canary, query }: ClickHouseArgs,
  { databaseEngine }: Preflight,
): Problem[] {
  if (!canary || databaseEngine !== undefined) return [];
  return [
    {
      code: "clickhouse-database-missing",
      where,
      message: `there is no database ${query.database}. ClickHouse needs it on every replica for the canary, a temporary table that tests replication after the move.`,
      fix: "Name another one in query.database of the ClickHouse consumer, or set canary: false there to skip that test.",
    },
  ];
}

function checkQueryClusterExists(
  where: string,
  { query }: ClickHouseArgs,
  { clusterNames }: Preflight,
): Problem[] {
  if (query.cluster === undefined || !clusterNames || clusterNames.includes(query.cluster)) return [];
  const alternatives = clusterNames.length > 0 ? `, only ${clusterNames.join(", ")}` : "";
  return [
    {
      code: "clickhouse-cluster-missing",
      where,
      message: `remote_servers has no cluster ${query.cluster}${alternatives}.`,
      fix: "Name another one in query.cluster of the ClickHouse consumer, or remove that setting.",
    },
  ];
}

/**
 * Refuses servers with different root znodes in an ensemble that moves, because they cannot replicate to each other. Both the
 * canary and the rolling restart assume that they can.
 */
function checkSingleCluster({ consumer, facts }: ObservedMove): Problem[] {
  const movingEnsembles = new Set(facts.servers.flatMap(({ moving = [] }) => moving));
  return [...movingEnsembles].flatMap((ensemble) =>
    checkSingleRoot(consumer.name, `<root> in <${toElementPath(ensemble)}>`, listRoots(facts, ensemble)),
  );
}

function listRoots({ servers }: ClickHouseFacts, ensemble: string): { host: string; root: string }[] {
  return servers.flatMap(({ name, configuration }) => {
    const root = configuration?.loaded?.roots.get(ensemble);
    return root === undefined ? [] : [{ host: name, root }];
  });
}

function hostUnreachableProblem({ name, unreachable }: ReplicaServerFacts): Problem {
  return {
    code: "clickhouse-host-unreachable",
    where: name,
    message: `there is no SSH connection: ${unreachable}. At least half of the consumer's hosts must be up, and those must accept the login.`,
    fix: "Fix the host, or take it out of the consumer's hosts if it is gone for good.",
  };
}

const NOT_ANSWERING: HealthProblem = {
  code: "clickhouse-not-answering",
  found: "ClickHouse does not answer",
  fix: "Start ClickHouse on this host, and run the same command again.",
};

function unhealthyProblem(where: string, { code, found, fix }: HealthProblem): Problem {
  return {
    code,
    where,
    message: `${found}. Every replicated table must be writable before the move begins.`,
    fix,
  };
}

function undeclaredReplicaProblem(undeclared: UndeclaredReplica): Problem {
  const { replica, host } =
    undeclared.kind === "named" ? undeclared : { replica: `${undeclared.count} more`, host: "unknown" };
  return {
    code: "clickhouse-replica-undeclared",
    where: host,
    message:
      `${replica}, a replica of ${undeclared.table}, is on a host that the consumer does not name. ` +
      "A replica that is left behind would be split from the others.",
    fix: "Add its host to the consumer's hosts, or drop the replica if it is gone for good.",
  };
}
