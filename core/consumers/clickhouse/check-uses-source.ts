/**
 * Checks before a migration that a ClickHouse server uses the source, and that the edit will reach every reference to the
 * source. Pure. ClickHouse merges its configuration from several files:
 *
 *     <!-- config.xml -->
 *     <zookeeper incl="zookeeper-servers"/>                the *element* of the main *ensemble*, which includes…
 *     <!-- metrika.xml -->
 *     <zookeeper-servers>                                  …another element, from another file
 *       <node><host>zk1</host><port>2181</port></node>     a *node*: one ZooKeeper server
 *     </zookeeper-servers>
 *
 * A server may also have auxiliary ensembles, each with an element of its own. All nodes of an ensemble that names the source
 * must come from a single element in a single file. Otherwise the edit would miss some nodes, or have no effect.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { checkNodesWritable, nodesNotFoundProblem, type ConfiguredServer } from "./check-configuration";
import { formatNodes, toServerAddresses, type ConfigLocation, type Node } from "./config-file";
import type { Configuration, ParsedFile } from "./configuration";
import { toElementPath, toEnsembleName, type LoadedConfig } from "./loaded-config";
import type { SourceConnection } from "./observe-connection";
import type { Preflight } from "./observe-preflight";

/** Nodes, by ClickHouse's name for their ensemble. */
type NodesByEnsemble = ReadonlyMap<string, readonly Node[]>;

/** An element with nodes, and the content of its file. */
interface NodeList extends ConfigLocation {
  readonly content: Buffer;
  readonly nodes: readonly Node[];
}

export function checkUsesSource(
  server: ConfiguredServer,
  { sourceConnection, ensemblesNamingSourceByAlias }: Preflight,
): Problem[] {
  const { loaded, loadFailure, classifyNodes } = server.configuration;
  if (loadFailure?.kind === "file unreadable") return [...loadFailure.error.problems];
  // A server whose query has failed is refused for that.
  if (!loaded) return [];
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

function findSourceEnsembles(
  loaded: LoadedConfig,
  classifyNodes: Configuration["classifyNodes"],
  connection: SourceConnection,
): NodesByEnsemble {
  const sourceEnsembles = new Map([...loaded.ensembles].filter(([, nodes]) => classifyNodes(nodes).isFrom));
  if (connection.kind !== "sessions") return sourceEnsembles;
  // The attribute `hide_in_preprocessed` can hide an ensemble from the loaded configuration, but not from the sessions.
  for (const { ensemble, node, isOnSource } of connection.sessions) {
    if (isOnSource && !loaded.ensembles.has(ensemble)) sourceEnsembles.set(ensemble, [node]);
  }
  return sourceEnsembles;
}

function checkEditReachesAllNodes(
  server: ConfiguredServer,
  ensemble: string,
  loadedNodes: readonly Node[],
): Problem[] {
  const element = toElementPath(ensemble);
  // The second check would refuse an unwritable element too, but with the vaguer "no file has these nodes".
  const writeProblems = checkOwnElementWritable(server, element);
  if (writeProblems.length > 0) return writeProblems;
  return checkOneElementHasAllNodes(server, element, loadedNodes);
}

/**
 * Finds a file that has the ensemble's own element but is not going to be edited, and reports why its nodes cannot be
 * written.
 */
function checkOwnElementWritable(
  { name, configuration }: ConfiguredServer,
  ensembleElement: string,
): Problem[] {
  return listNodeLists(configuration.files)
    .filter((list) => list.element === ensembleElement && !willBeEdited(configuration, list))
    .flatMap((list) => checkNodesWritable(name, list.content, list));
}

function checkOneElementHasAllNodes(
  { name, configuration }: ConfiguredServer,
  element: string,
  loadedNodes: readonly Node[],
): Problem[] {
  const { files } = configuration;
  const candidates = listNodeLists(files)
    .filter((list) => maySupplyNodes(list, element) && willBeEdited(configuration, list))
    .map(({ path, nodes }) => ({ path, missingNodes: findMissingNodes(loadedNodes, nodes) }));
  const [best] = candidates.sort((a, b) => a.missingNodes.length - b.missingNodes.length);

  if (!best) {
    const finding = `${element} names the old servers (${formatNodes(loadedNodes)}), but no file has these nodes.`;
    return [nodesNotEditableProblem(name, finding, { element, files })];
  }
  if (best.missingNodes.length === 0) return [];
  const finding = `this file has only some of the servers that ClickHouse uses; it has loaded ${formatNodes(best.missingNodes)} from another file.`;
  return [nodesNotEditableProblem(`${name}:${best.path}`, finding, { element, files })];
}

function listNodeLists(files: readonly ParsedFile[]): NodeList[] {
  const nodeLists: NodeList[] = [];
  for (const { path, content, elements } of files) {
    if (!content) continue;
    for (const [element, nodes] of elements) nodeLists.push({ path, content, element, nodes });
  }
  return nodeLists;
}

function willBeEdited({ filesToEdit }: Configuration, { path, element }: ConfigLocation): boolean {
  return filesToEdit.some((file) => file.path === path && file.elements.includes(element));
}

/** An ensemble's nodes are in its own element, or are included with `incl` from an element that is no ensemble's own. */
function maySupplyNodes({ element }: NodeList, ensembleElement: string): boolean {
  return element === ensembleElement || toEnsembleName(element) === undefined;
}

/**
 * Returns the loaded nodes that an element lacks. Duplicates count, because two files with the same nodes may both be loaded,
 * and editing one file leaves the nodes of the second in place.
 */
function findMissingNodes(loadedNodes: readonly Node[], elementNodes: readonly Node[]): Node[] {
  const unmatchedAddresses = toServerAddresses(elementNodes);
  const missing: Node[] = [];
  for (const node of loadedNodes) {
    const position = unmatchedAddresses.indexOf(formatNodes([node]));
    if (position === -1) missing.push(node);
    else unmatchedAddresses.splice(position, 1);
  }
  return missing;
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

const nodesNotEditableProblem = defineProblem(
  "clickhouse-nodes-not-editable",
  (
    where: string,
    finding: string,
    { element, files }: { element: string; files: readonly ParsedFile[] },
  ) => ({
    where,
    message: `${finding} All nodes of ${element} must be written out in one file, or some would stay on the old servers.`,
    fix: `Look for them in ${files.map(({ path }) => path).join(", ")}, and leave the nodes in one file only, without from_env or from_zk.`,
  }),
);
