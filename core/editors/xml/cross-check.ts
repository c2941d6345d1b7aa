/**
 * Verifies an edit of nodes with a second parser, `xml2js`.
 *
 * `xml2js` parses the text before and after the edit, and shares no code with tree.ts. If a bug made the editor change
 * the wrong place, the two parsers disagree and nothing is written. `xml2js` is never used to write, since it drops
 * comments.
 */
import { isDeepStrictEqual } from "node:util";
import { Parser } from "xml2js";
import type { TextChange } from "../edit";
import { editNotVerifiedError } from "../errors";
import { findEnsemble, isZooKeeperNode, type WantedNode } from "./find-ensemble";
import { listChildren, type Element } from "./tree";

/** @throws `edit-not-verified` unless only the nodes of `path` have changed, and they are the wanted ones. */
export function crossCheckNodes(
  { before, after }: TextChange,
  path: string,
  wanted: readonly WantedNode[],
): void {
  const oldEnsemble = findEnsemble(before, path);
  const newEnsemble = findEnsemble(after, path);
  const asWanted = newEnsemble.nodes.every(({ host, port, secure }, index) => {
    const node = wanted[index];
    return node?.host === host && node.port === port && (node.secure ?? secure) === secure;
  });
  if (newEnsemble.nodes.length !== wanted.length || !asWanted)
    throw editNotVerifiedError("our own reader", "other nodes");

  const location = getPathFromRoot(oldEnsemble.element);
  if (!isDeepStrictEqual(location, getPathFromRoot(newEnsemble.element)))
    throw editNotVerifiedError("our own reader", "another element");
  const sameCount = oldEnsemble.nodes.length === newEnsemble.nodes.length;
  const [seenBefore] = splitOffZooKeeperNodes(parseWithXml2js(before), location, sameCount);
  const [seenAfter, nodes] = splitOffZooKeeperNodes(parseWithXml2js(after), location, sameCount);
  if (!isDeepStrictEqual(seenBefore, seenAfter))
    throw editNotVerifiedError("xml2js", "a change outside the nodes");
  const expectedNodes = wanted.map(({ host, port }) => `${host} ${port}`).sort();
  if (!isDeepStrictEqual([...nodes].sort(), expectedNodes))
    throw editNotVerifiedError("xml2js", "other nodes");
}

interface PathPart {
  readonly name: string;
  /** The zero-based index among siblings of the same name. */
  readonly at: number;
}

function getPathFromRoot(element: Element): PathPart[] {
  const { parent, name } = element;
  if (!parent) return [{ name, at: 0 }];
  const at = listChildren(parent)
    .filter((sibling) => sibling.name === name)
    .indexOf(element);
  return [...getPathFromRoot(parent), { name, at }];
}

type ParsedXml = { [name: string]: unknown };

function parseWithXml2js(text: string): ParsedXml {
  const parser = new Parser({ explicitArray: true, explicitCharkey: true, trim: true, normalize: true });
  let failed = false;
  let result: unknown;
  // Without the `async` option, xml2js calls back before it returns. A byte order mark that was decoded as Latin-1 is
  // stripped first, because xml2js does not recognize it.
  parser.parseString(text.replace(/^\u00ef\u00bb\u00bf/, ""), (error: Error | null, parsed: unknown) => {
    failed ||= error !== null;
    result = parsed;
  });
  // The parser's error message is omitted because it may quote the file.
  if (failed || !isParsedXml(result)) throw editNotVerifiedError("xml2js", "text that it cannot read");
  return result;
}

/**
 * Removes the ZooKeeper nodes from the parsed document, and returns the remainder and each node's host and port.
 * @param keepShape leaves the nodes in place, without host and port: for an edit that adds and removes none
 */
function splitOffZooKeeperNodes(
  parsedXml: ParsedXml,
  path: readonly PathPart[],
  keepShape: boolean,
): [rest: unknown, nodes: string[]] {
  // Wrap the root in an array, as xml2js does for every other element, so that the loop treats all levels alike.
  let ensemble: unknown = { ...parsedXml, [path[0]?.name ?? ""]: [parsedXml[path[0]?.name ?? ""]] };
  for (const { name, at } of path) {
    const siblings: unknown = isParsedXml(ensemble) ? ensemble[name] : undefined;
    ensemble = Array.isArray(siblings) ? siblings[at] : undefined;
  }
  if (!isParsedXml(ensemble)) throw editNotVerifiedError("xml2js", "no such element");

  const nodes: string[] = [];
  for (const name of Object.keys(ensemble).filter((key) => isZooKeeperNode({ name: key }))) {
    const group: unknown = ensemble[name];
    for (const node of Array.isArray(group) ? group : []) {
      if (!isParsedXml(node)) throw editNotVerifiedError("xml2js", "a node without content");
      nodes.push(`${getFirstText(node["host"]) ?? ""} ${getFirstText(node["port"]) ?? "2181"}`);
      for (const changed of ["host", "port", "secure"]) delete node[changed];
    }
    if (!keepShape) delete ensemble[name];
  }
  return [parsedXml, nodes];
}

function getFirstText(elements: unknown): string | undefined {
  const first: unknown = Array.isArray(elements) ? elements[0] : undefined;
  return isParsedXml(first) && typeof first["_"] === "string" ? first["_"] : undefined;
}

function isParsedXml(value: unknown): value is ParsedXml {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
