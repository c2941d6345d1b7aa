/**
 * Checks that editing a ClickHouse server's files will replace all *nodes* (ZooKeeper servers) of one of its ensembles. Pure.
 *
 * ClickHouse merges its configuration from several files. An ensemble is configured by its *ensemble element*, such as
 * `<zookeeper>`. The nodes are either written in that element, or included from an element with any other name:
 *
 *     <zookeeper incl="zookeeper-servers"/>                in config.xml
 *
 *     <zookeeper-servers>                                  in metrika.xml
 *       <node><host>zk1</host><port>2181</port></node>
 *     </zookeeper-servers>
 *
 * All nodes that the server has loaded must come from a single element in a single file, and that element must be among those to
 * edit. Otherwise some nodes would keep naming the source.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { checkNodesWritable, type ConfiguredServer } from "./check-configuration";
import {
  formatNodes,
  toServerAddresses,
  type ConfigLocation,
  type Node,
  type ParsedFile,
} from "./config-file";
import type { Configuration } from "./configuration";
import { toElementPath, toEnsembleName } from "./loaded-config";

/** An element that has nodes, in one file. */
interface NodeList extends ConfigLocation {
  readonly fileContent: Buffer;
  readonly nodes: readonly Node[];
}

/**
 * @param ensemble ClickHouse's name for the ensemble
 * @param loadedNodes the nodes that the running server has for that ensemble
 */
export function checkEditReachesAllNodes(
  server: ConfiguredServer,
  ensemble: string,
  loadedNodes: readonly Node[],
): Problem[] {
  const ensembleElement = toElementPath(ensemble);
  const substitutionProblems = checkNoNodesSubstituted(server, ensembleElement);
  if (substitutionProblems.length > 0) return substitutionProblems;
  return checkOneListHasAllNodes(server, ensembleElement, loadedNodes);
}

/**
 * A node may take its value from elsewhere, as in `<host from_env="ZK_HOST"/>`. The file then does not name the source, so its
 * ensemble element is not among those to edit. A trial edit of that element, in memory, makes the editor report the cause.
 */
function checkNoNodesSubstituted(
  { name, configuration }: ConfiguredServer,
  ensembleElement: string,
): Problem[] {
  return listNodeLists(configuration.files)
    .filter((list) => list.element === ensembleElement && !willBeEdited(configuration, list))
    .flatMap((list) => checkNodesWritable(name, list.fileContent, list));
}

function checkOneListHasAllNodes(
  { name, configuration }: ConfiguredServer,
  ensembleElement: string,
  loadedNodes: readonly Node[],
): Problem[] {
  const { files } = configuration;
  const best = findMostCompleteList(configuration, ensembleElement, loadedNodes);
  if (!best) {
    const finding = `${ensembleElement} names the old servers (${formatNodes(loadedNodes)}), but no file has these nodes.`;
    return [nodesNotEditableProblem(name, finding, { ensembleElement, files })];
  }
  if (best.missingNodes.length === 0) return [];
  const finding = `this file has only some of the servers that ClickHouse uses; it has loaded ${formatNodes(best.missingNodes)} from another file.`;
  return [nodesNotEditableProblem(`${name}:${best.path}`, finding, { ensembleElement, files })];
}

/** Among the elements to edit that could supply the ensemble's nodes, finds the element that lacks the fewest. */
function findMostCompleteList(
  configuration: Configuration,
  ensembleElement: string,
  loadedNodes: readonly Node[],
): { readonly path: string; readonly missingNodes: readonly Node[] } | undefined {
  const candidates = listNodeLists(configuration.files)
    .filter(({ element }) => element === ensembleElement || isIncludeTarget(element))
    .filter((list) => willBeEdited(configuration, list))
    .map(({ path, nodes }) => ({ path, missingNodes: findMissingNodes(loadedNodes, nodes) }));
  const [best] = candidates.sort((a, b) => a.missingNodes.length - b.missingNodes.length);
  return best;
}

/** An element such as `<zookeeper-servers>` configures no ensemble by itself, and takes effect only through `incl`. */
function isIncludeTarget(element: string): boolean {
  return toEnsembleName(element) === undefined;
}

function listNodeLists(files: readonly ParsedFile[]): NodeList[] {
  const nodeLists: NodeList[] = [];
  for (const { path, content, elements } of files) {
    if (!content) continue;
    for (const [element, nodes] of elements) nodeLists.push({ path, fileContent: content, element, nodes });
  }
  return nodeLists;
}

function willBeEdited({ filesToEdit }: Configuration, { path, element }: ConfigLocation): boolean {
  return filesToEdit.some((file) => file.path === path && file.elements.includes(element));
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

const nodesNotEditableProblem = defineProblem(
  "clickhouse-nodes-not-editable",
  (
    where: string,
    finding: string,
    { ensembleElement, files }: { ensembleElement: string; files: readonly ParsedFile[] },
  ) => ({
    where,
    message: `${finding} All nodes of ${ensembleElement} must be written out in one file, or some would stay on the old servers.`,
    fix: `Look for them in ${files.map(({ path }) => path).join(", ")}, and leave the nodes in one file only, without from_env or from_zk.`,
  }),
);
