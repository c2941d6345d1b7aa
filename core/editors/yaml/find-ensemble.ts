/**
 * Finds one ZooKeeper ensemble in a ClickHouse configuration file that is YAML, and reads its nodes.
 *
 * ClickHouse turns YAML into XML: a key becomes an element, a list becomes several elements of that name, and a key
 * that begins with @ becomes an attribute. So the nodes are `node: [{ host, port }, …]`, or `node1: { host, port }`,
 * `node2: …`, below the ensemble's element.
 */
import {
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  parseDocument,
  type Pair,
  type Scalar,
  type YAMLMap,
} from "yaml";
import {
  elementNotFoundError,
  MalformedNode,
  malformedYamlError,
  nodesElsewhereError,
  noNodesError,
  notExpressibleError,
} from "../errors";
import { getLineNumber } from "../text";

const DEFAULT_PORT = 2181;
/** With one of these attributes, ClickHouse takes the content from another place. */
const SUBSTITUTION_ATTRIBUTES = ["@incl", "@from_zk", "@from_env", "@remove"];

export interface FoundYamlNode {
  readonly map: YAMLMap;
  /** Whether the node is a list item. Only list items can be copied or removed. */
  readonly inList: boolean;
  readonly host: string;
  readonly port: number;
  readonly hostValue: Scalar;
  readonly portValue: Scalar | undefined;
}

/**
 * @param path the element's name, or a path like `auxiliary_zookeepers/zookeeper2`.
 * @throws `yaml-malformed`, `element-not-found`, `element-without-nodes`, `nodes-elsewhere`, MalformedNode
 */
export function findYamlEnsemble(text: string, path: string): readonly FoundYamlNode[] {
  const element = findElement(text, readYaml(text), path);
  const line = getLineNumber(text, element.range?.[0] ?? 0);
  refuseSubstitutedNodes(path, element, line);
  const nodes = element.items.filter(isZooKeeperNodeEntry).flatMap(({ value }) => {
    const inList = isSeq(value);
    const items = inList ? value.items : [value];
    return items.map((item) => ({ ...readNode(text, item, line), inList }));
  });
  if (nodes.length === 0) throw noNodesError(path, line);
  return nodes;
}

/**
 * Returns the servers of each ensemble, keyed by the element's path. Malformed nodes are skipped here and reported by
 * {@link findYamlEnsemble}.
 * @throws `yaml-malformed`
 */
export function listYamlEnsembles(text: string): Map<string, { host: string; port: number }[]> {
  const found = new Map<string, { host: string; port: number }[]>();
  const collectEnsembles = (map: YAMLMap, path: readonly string[]) => {
    const nodes = map.items
      .filter(isZooKeeperNodeEntry)
      .flatMap(({ value }) => (isSeq(value) ? value.items : [value]));
    const servers = nodes.filter((node) => isMap(node) && node.has("host"));
    if (servers.length > 0)
      found.set(
        path.join("/"),
        servers.flatMap((node) => tryReadServer(text, node)),
      );
    for (const { key, value } of map.items)
      if (isMap(value)) collectEnsembles(value, [...path, getKeyName(key)]);
  };
  // Skip a file that has only comments: ClickHouse accepts it, but `readYaml` would throw.
  if (/^\s*[^\s#-]/m.test(text)) collectEnsembles(readYaml(text), []);
  return found;
}

function tryReadServer(text: string, node: unknown): { host: string; port: number }[] {
  try {
    const { host, port } = readNode(text, node, 1);
    return [{ host, port }];
  } catch (error) {
    if (error instanceof MalformedNode) return [];
    throw error;
  }
}

/** @throws `yaml-malformed` */
export function readYaml(text: string): YAMLMap {
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines });
  const [error] = document.errors;
  // The parser's error message is omitted because it may quote the file.
  if (error)
    throw malformedYamlError(lines.linePos(error.pos[0]).line, error.code.toLowerCase().replaceAll("_", " "));
  if (!isMap(document.contents)) throw malformedYamlError(1, "no mapping at the top");
  return document.contents;
}

/** Whether ClickHouse reads this child of an ensemble as a node. */
export function isZooKeeperNodeEntry({ key }: Pair): boolean {
  return getKeyName(key).startsWith("node");
}

function findElement(text: string, root: YAMLMap, path: string): YAMLMap {
  let current = root;
  for (const name of path.split("/")) {
    const value = current.items.find(({ key }) => getKeyName(key) === name)?.value;
    if (isSeq(value)) {
      const line = getLineNumber(text, value.range?.[0] ?? 0);
      throw notExpressibleError(`a list at ${name} on line ${line}`, "a mapping, which is one element");
    }
    if (!isMap(value)) throw elementNotFoundError(path, listEnsembleNames(root));
    current = value;
  }
  return current;
}

function listEnsembleNames(root: YAMLMap): string[] {
  return root.items.flatMap(({ key, value }) =>
    isMap(value) && value.items.some(isZooKeeperNodeEntry) ? [getKeyName(key)] : [],
  );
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

/** @param near the line to report if the node has no position of its own */
function readNode(text: string, value: unknown, near: number): Omit<FoundYamlNode, "inList"> {
  if (!isMap(value)) throw new MalformedNode(near, "a node that is not a mapping of host and port");
  const line = getLineNumber(text, value.range?.[0] ?? 0);
  const readScalar = (name: string) => {
    const found = value.items.find(({ key }) => getKeyName(key) === name)?.value;
    if (found === undefined || isScalar(found)) return found;
    throw new MalformedNode(line, `a ${name} that is not a plain value`);
  };
  const [hostValue, portValue] = [readScalar("host"), readScalar("port")];
  if (!hostValue || (hostValue.value ?? "") === "") throw new MalformedNode(line, "a node without host");
  const port = portValue ? Number(portValue.value) : DEFAULT_PORT;
  if (!Number.isInteger(port) || port < 1 || port > 65535)
    throw new MalformedNode(line, "a port that is not a number from 1 to 65535");
  return { map: value, host: String(hostValue.value), port, hostValue, portValue };
}

function getKeyName(key: unknown): string {
  return isScalar(key) ? String(key.value) : "";
}
