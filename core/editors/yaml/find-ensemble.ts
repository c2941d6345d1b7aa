/**
 * Finds one ZooKeeper ensemble in a ClickHouse configuration file that is YAML, and reads its nodes.
 *
 * ClickHouse turns YAML into XML: a key becomes an element, a list becomes several elements of that name, and a key
 * that begins with @ becomes an attribute. So the nodes are `node: [{ host, port }, …]`, or `node1: { host, port }`,
 * `node2: …`, below the ensemble's element. yaml-cpp keeps a repeated key, so `node:` may also stand once for each server.
 */
import { isMap, isNode, isScalar, isSeq, YAMLMap, type Pair, type Scalar } from "yaml";
import {
  duplicateElementError,
  elementNotFoundError,
  MalformedNode,
  malformedYamlError,
  nodesElsewhereError,
  noNodesError,
  notExpressibleError,
} from "../errors";
import { getLineNumber } from "../text";
import { parseYamlDocuments } from "./parse-yaml";

const DEFAULT_PORT = 2181;
/** With one of these attributes, ClickHouse takes the content from another place. */
const SUBSTITUTION_ATTRIBUTES = ["@incl", "@from_zk", "@from_env", "@remove"];

export interface ServerAddress {
  readonly host: string;
  readonly port: number;
}

/** A node, with the parts of the YAML tree that locate its values in the text. */
export interface FoundYamlNode extends ServerAddress {
  readonly map: YAMLMap;
  /** The key of a node that is no list item. */
  readonly key: Scalar | undefined;
  readonly hostValue: Scalar;
  readonly portValue: Scalar | undefined;
}

/**
 * @param path the element's name, or a path like `auxiliary_zookeepers/zookeeper2`.
 * @throws `yaml-malformed`, `element-not-found`, `element-without-nodes`, `nodes-elsewhere`, MalformedNode
 */
export function findYamlEnsemble(text: string, path: string): readonly FoundYamlNode[] {
  const element = findElement(text, readYaml(text), path);
  const line = getLine(text, element);
  refuseSubstitutedNodes(path, element, line);
  const nodes = listNodeValues(element).map(({ value, key }) => {
    if (!isMap(value)) throw new MalformedNode(line, "a node that is not a mapping of host and port");
    return { ...readNode(text, value), key };
  });
  if (nodes.length === 0) throw noNodesError(path, line);
  return nodes;
}

/**
 * Returns the servers of each ensemble, keyed by the element's path. Malformed nodes are skipped here and reported by
 * {@link findYamlEnsemble}.
 * @throws `yaml-malformed`
 */
export function listYamlEnsembles(text: string): Map<string, ServerAddress[]> {
  const serversByPath = new Map<string, ServerAddress[]>();
  for (const { map, path } of iterateMappings(readYaml(text), [])) {
    const nodes = listNodesWithHost(map);
    if (nodes.length === 0) continue;
    const servers = nodes.map((node) => tryReadServer(text, node)).filter((server) => server !== undefined);
    serversByPath.getOrInsert(path.join("/"), []).push(...servers);
  }
  return serversByPath;
}

/** Yields the mapping and all mappings below it, except those in lists. */
function* iterateMappings(
  map: YAMLMap,
  path: readonly string[],
): Generator<{ map: YAMLMap; path: readonly string[] }> {
  yield { map, path };
  for (const { key, value } of map.items) {
    if (isMap(value)) yield* iterateMappings(value, [...path, getKeyName(key)]);
  }
}

/** Lists the values of the keys `node`, `node1` and so on. A list contributes each of its items. */
function listNodeValues(ensemble: YAMLMap): { value: unknown; key: Scalar | undefined }[] {
  return ensemble.items.filter(isZooKeeperNodeEntry).flatMap(({ key, value }) => {
    if (isSeq(value)) return value.items.map((item) => ({ value: item, key: undefined }));
    return [{ value, key: isScalar(key) ? key : undefined }];
  });
}

function listNodesWithHost(ensemble: YAMLMap): YAMLMap[] {
  return listNodeValues(ensemble).flatMap(({ value }) => (isMap(value) && value.has("host") ? [value] : []));
}

function tryReadServer(text: string, node: YAMLMap): ServerAddress | undefined {
  try {
    const { host, port } = readNode(text, node);
    return { host, port };
  } catch (error) {
    if (error instanceof MalformedNode) return undefined;
    throw error;
  }
}

/**
 * Like ClickHouse, this reads only the first document, and accepts a file that has only comments.
 * @throws `yaml-malformed`
 */
export function readYaml(text: string): YAMLMap {
  const root = parseYamlDocuments(text)[0]?.contents;
  if (!root || (isScalar(root) && root.value === null)) return new YAMLMap();
  if (!isMap(root)) throw malformedYamlError(1, "no mapping at the top");
  return root;
}

/** Whether ClickHouse reads this child of an ensemble as a node. */
export function isZooKeeperNodeEntry({ key }: Pair): boolean {
  return getKeyName(key).startsWith("node");
}

function findElement(text: string, root: YAMLMap, path: string): YAMLMap {
  let current = root;
  for (const name of path.split("/")) {
    const pairs = current.items.filter(({ key }) => getKeyName(key) === name);
    if (pairs.length > 1)
      throw duplicateElementError(
        path,
        pairs.slice(0, 2).map(({ key }) => getLine(text, key)),
      );
    const value = pairs[0]?.value;
    if (isSeq(value))
      throw notExpressibleError(
        `a list at ${name} on line ${getLine(text, value)}`,
        "a mapping, which is one element",
      );
    if (!isMap(value)) throw elementNotFoundError(path, listEnsembleNames(root));
    current = value;
  }
  return current;
}

function listEnsembleNames(root: YAMLMap): string[] {
  const ensembles = root.items.filter(({ value }) => isMap(value) && value.items.some(isZooKeeperNodeEntry));
  return ensembles.map(({ key }) => getKeyName(key));
}

function refuseSubstitutedNodes(element: string, map: YAMLMap, line: number): void {
  for (const { key, value } of map.items) {
    const name = getKeyName(key);
    if (SUBSTITUTION_ATTRIBUTES.includes(name))
      throw nodesElsewhereError(element, line, {
        name: name.slice(1),
        value: isScalar(value) ? String(value.value) : "…",
      });
  }
}

/** @throws MalformedNode */
function readNode(text: string, map: YAMLMap): Omit<FoundYamlNode, "key"> {
  // Counting the lines for every sound node would take quadratic time.
  const malformed = (found: string) => new MalformedNode(getLine(text, map), found);
  const readScalar = (name: string) => {
    const [field, repetition] = map.items
      .filter(({ key }) => getKeyName(key) === name)
      .map(({ value }) => value);
    if (repetition !== undefined) throw malformed(`${name} twice`);
    if (field === undefined || isScalar(field)) return field;
    throw malformed(`a ${name} that is not a plain value`);
  };
  const hostValue = readScalar("host");
  const portValue = readScalar("port");
  if (!hostValue || (hostValue.value ?? "") === "") throw malformed("a node without host");
  const port = portValue ? Number(portValue.value) : DEFAULT_PORT;
  if (!Number.isInteger(port) || port < 1 || port > 65535)
    throw malformed("a port that is not a number from 1 to 65535");
  return { map, host: String(hostValue.value), port, hostValue, portValue };
}

function getLine(text: string, node: unknown): number {
  return getLineNumber(text, (isNode(node) ? node.range?.[0] : undefined) ?? 0);
}

function getKeyName(key: unknown): string {
  return isScalar(key) ? String(key.value) : "";
}
