/**
 * Points one ZooKeeper ensemble in a YAML file of ClickHouse at other servers.
 *
 * As in XML, only the characters of hosts and ports are replaced, so that comments, quotes and indentation stay.
 * Surplus nodes are removed from the list, and missing nodes are added as copies of the last node.
 */
import { isDeepStrictEqual } from "node:util";
import { isMap, type Scalar, type YAMLMap } from "yaml";
import { applyEdits, type Edit, type TextChange } from "../edit";
import { editNotVerifiedError, notExpressibleError } from "../errors";
import { findYamlEnsemble, readYaml, type FoundYamlNode } from "./find-ensemble";

interface Node {
  readonly host: string;
  readonly port: number;
}

/**
 * Returns the edits that set the nodes of `element` to `wanted`, or no edits if the nodes already match. The result is
 * parsed again to verify that it has exactly the wanted nodes and no other change.
 * @throws what {@link findYamlEnsemble} throws; `value-not-expressible`, `edit-not-verified`
 */
export function setYamlNodes(text: string, element: string, wanted: readonly Node[]): Edit[] {
  if (wanted.some(({ host }) => !/^[^\s\p{C}"'\\]+$/u.test(host)))
    throw notExpressibleError(
      "a host with quotes, white space or control characters",
      "a host name or address",
    );
  const nodes = findYamlEnsemble(text, element);
  const last = nodes.at(-1);
  if (wanted.length === 0 || !last)
    throw notExpressibleError("an empty list of nodes", "at least one server");
  if (wanted.length !== nodes.length && !nodes.every(({ inList }) => inList))
    throw notExpressibleError(
      `${wanted.length} servers for ${nodes.length} nodes that are not a list`,
      "the nodes as a list, `node:` with an item `- host: …` for each",
    );
  const edits = nodes.flatMap((node, index) => {
    const next = wanted[index];
    return next ? rewriteNode(node, next) : [removeNode(text, nodes[index - 1], node)];
  });
  const missing = wanted.slice(nodes.length).map((next) => copyNode(text, last, next));
  if (missing.length > 0)
    edits.push({ offset: findNodeEnd(text, last), length: 0, content: missing.join("") });
  if (edits.length > 0) verifyEditedYaml({ before: text, after: applyEdits(text, edits) }, element, wanted);
  return edits;
}

function rewriteNode({ host, port, hostValue, portValue }: FoundYamlNode, wanted: Node): Edit[] {
  const edits: Edit[] = [];
  if (wanted.host !== host) edits.push(replaceScalar(hostValue, wanted.host));
  if (wanted.port === port) return edits;
  if (!portValue)
    throw notExpressibleError(`the port ${wanted.port} for a node without port`, "a port in every node");
  return [...edits, replaceScalar(portValue, String(wanted.port))];
}

/** Keeps the quotes, and adds them around a host that needs them. */
function replaceScalar(scalar: Scalar, value: string): Edit {
  const [start, end] = getRange(scalar);
  const quote = scalar.type === "QUOTE_DOUBLE" ? '"' : scalar.type === "QUOTE_SINGLE" ? "'" : "";
  const isPlain = /^[A-Za-z0-9][A-Za-z0-9._-]*$/.test(value);
  const around = quote === "" && !isPlain ? '"' : quote;
  return { offset: start, length: end - start, content: `${around}${value}${around}` };
}

/** Removes the node, and what separates it from the node before it. */
function removeNode(text: string, before: FoundYamlNode | undefined, node: FoundYamlNode): Edit {
  const offset = before ? findNodeEnd(text, before) : getRange(node.map)[0];
  return { offset, length: findNodeEnd(text, node) - offset, content: "" };
}

/** Returns the text to append for a new node: a list separator, then a copy of `last` with the wanted host and port. */
function copyNode(text: string, last: FoundYamlNode, wanted: Node): string {
  const [start] = getRange(last.map);
  // In a block list, each item is on its own line. In [a, b], a comma separates them.
  const isBlock = !last.map.flow || text.slice(text.lastIndexOf("\n", start) + 1, start).trim() === "-";
  const lineStart = text.lastIndexOf("\n", start - 1) + 1;
  const separator = isBlock ? `\n${text.slice(lineStart, start)}` : ", ";
  const edits = rewriteNode(last, wanted).map((edit) => ({ ...edit, offset: edit.offset - start }));
  return separator + applyEdits(text.slice(start, findNodeEnd(text, last)), edits);
}

/** Where the node ends, without the line feed at the end of a block. */
function findNodeEnd(text: string, { map }: FoundYamlNode): number {
  const [start, end] = getRange(map);
  return start + text.slice(start, end).trimEnd().length;
}

function getRange({ range }: Scalar | YAMLMap): [number, number] {
  if (!range) throw new Error("a value that was read from no text");
  return [range[0], range[1]];
}

function verifyEditedYaml({ before, after }: TextChange, element: string, wanted: readonly Node[]): void {
  const actual = findYamlEnsemble(after, element).map(({ host, port }) => ({ host, port }));
  const expected = wanted.map(({ host, port }) => ({ host, port }));
  if (!isDeepStrictEqual(actual, expected)) throw editNotVerifiedError("the yaml package", "other nodes");
  if (!isDeepStrictEqual(parseWithoutNodes(before, element), parseWithoutNodes(after, element)))
    throw editNotVerifiedError("the yaml package", "a change outside the nodes");
}

/** The whole file without the ensemble's nodes. */
function parseWithoutNodes(text: string, path: string): unknown {
  const root = readYaml(text);
  const element = root.getIn(path.split("/"));
  if (isMap(element)) element.items = element.items.filter(({ key }) => !String(key).startsWith("node"));
  return root.toJSON();
}
