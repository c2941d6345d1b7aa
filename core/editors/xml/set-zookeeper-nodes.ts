/**
 * Points one ZooKeeper ensemble of a ClickHouse configuration file at other servers.
 *
 * The text is edited in place, because XML serializers lose comments or change whitespace. Nodes are matched by
 * position, and only their host, port and `secure` change. Surplus nodes are removed with their leading whitespace, and
 * missing nodes are added as copies of the last node. Nothing outside the named element changes.
 *
 * Setting the original nodes again restores the original bytes, provided that no node was removed in between and that
 * the original values were plain: no character references, no missing `<port>`, no `<secure>` that was removed.
 */
import { applyEdits, type Edit } from "../edit";
import { notExpressibleError } from "../errors";
import { findWhitespaceStart, replaceElementText } from "./character-data";
import { crossCheckNodes } from "./cross-check";
import { DEFAULT_PORT, findEnsemble, type FoundNode, type WantedNode } from "./find-ensemble";
import { findAttributeRange, isElement } from "./tree";

/**
 * Returns the edits that set the nodes of `element` to `wanted`, or no edits if the nodes already match. Both
 * `parseXml` and `xml2js` verify that the result has exactly the wanted nodes and no other change.
 * @param element as for {@link findEnsemble}.
 * @throws what {@link findEnsemble} throws; `value-not-expressible` for an invalid host or port; `edit-not-verified`.
 */
export function setZooKeeperNodes(text: string, element: string, wanted: readonly WantedNode[]): Edit[] {
  wanted.forEach(assertValidNode);
  const { nodes } = findEnsemble(text, element);
  if (wanted.length === 0) throw notExpressibleError("an empty list of nodes", "at least one server");

  const edits = [
    ...nodes.flatMap((node, index) => {
      const next = wanted[index];
      return next ? rewriteNode(text, node, next) : [removeWithLeadingSpace(text, node.element)];
    }),
    ...appendNodes(text, nodes, wanted.slice(nodes.length)),
  ];
  if (edits.length > 0) crossCheckNodes({ before: text, after: applyEdits(text, edits) }, element, wanted);
  return edits;
}

function rewriteNode(text: string, node: FoundNode, wanted: WantedNode): Edit[] {
  const { hostElement, portElement, secureElement } = node;
  const edits: Edit[] = [];
  const indent = text.slice(findWhitespaceStart(text, hostElement.start), hostElement.start);
  const insertions: string[] = [];

  if (wanted.host !== node.host) edits.push(replaceElementText(text, hostElement, wanted.host));
  if (wanted.port !== node.port) {
    if (portElement) edits.push(replaceElementText(text, portElement, String(wanted.port)));
    else insertions.push(`${indent}<port>${wanted.port}</port>`);
  }
  if (wanted.secure !== undefined && wanted.secure !== node.secure) {
    if (!wanted.secure && secureElement) edits.push(removeWithLeadingSpace(text, secureElement));
    else if (secureElement) edits.push(replaceElementText(text, secureElement, "1"));
    else insertions.push(`${indent}<secure>1</secure>`);
  }
  if (insertions.length > 0)
    edits.push({ offset: (portElement ?? hostElement).end, length: 0, content: insertions.join("") });
  return edits;
}

function appendNodes(text: string, nodes: readonly FoundNode[], wanted: readonly WantedNode[]): Edit[] {
  const last = nodes.at(-1);
  if (!last || wanted.length === 0) return [];
  const separator = text.slice(findWhitespaceStart(text, last.element.start), last.element.start);
  const serial = findHighestNodeNumber(nodes);
  const copies = wanted.map((next, index) => {
    const changes = [...rewriteNode(text, last, next), ...renumberNode(text, last, serial + index + 1)];
    return separator + copyNode(text, last, changes);
  });
  return [{ offset: last.element.end, length: 0, content: copies.join("") }];
}

/** The text of `node` with these changes, without its comments and without settings that only that server has. */
function copyNode(text: string, node: FoundNode, changes: readonly Edit[]): string {
  const { element, hostElement, portElement, secureElement } = node;
  const kept = [hostElement, portElement, secureElement];
  const edits = [...changes];
  for (const item of element.content) {
    const own = isElement(item) ? !kept.includes(item) : item.kind !== "text";
    if (own) edits.push(removeWithLeadingSpace(text, item));
  }
  const shifted = edits.map((edit) => ({ ...edit, offset: edit.offset - element.start }));
  return applyEdits(text.slice(element.start, element.end), shifted);
}

/**
 * Returns the edits that set the number in a node's `index="3"` or `<node3>` to `serial`. An unnumbered node is
 * unchanged.
 */
function renumberNode(text: string, { element }: FoundNode, serial: number): Edit[] {
  const edits: Edit[] = [];
  const index = findAttributeRange(text, element, "index");
  if (index && NUMBER_PATTERN.test(text.slice(index.start, index.end)))
    edits.push({ offset: index.start, length: index.end - index.start, content: String(serial) });
  const digits = NUMBERED_NODE_PATTERN.exec(element.name)?.[1];
  if (digits !== undefined) {
    const nameLength = "<node".length;
    edits.push({ offset: element.start + nameLength, length: digits.length, content: String(serial) });
    edits.push({
      offset: element.contentEnd + nameLength + 1,
      length: digits.length,
      content: String(serial),
    });
  }
  return edits;
}

const NUMBER_PATTERN = /^[0-9]{1,9}$/;
const NUMBERED_NODE_PATTERN = /^node([0-9]{1,9})$/;

function findHighestNodeNumber(nodes: readonly FoundNode[]): number {
  const serials = nodes.flatMap(({ index, element }) => [
    index,
    NUMBERED_NODE_PATTERN.exec(element.name)?.[1],
  ]);
  return Math.max(
    0,
    ...serials.map((serial) => (serial !== undefined && NUMBER_PATTERN.test(serial) ? Number(serial) : 0)),
  );
}

function removeWithLeadingSpace(
  text: string,
  { start, end }: { readonly start: number; readonly end: number },
): Edit {
  const offset = findWhitespaceStart(text, start);
  return { offset, length: end - offset, content: "" };
}

/**
 * Rejects an invalid port, and a host with whitespace or control characters. Other characters are escaped when written.
 */
function assertValidNode({ host, port }: WantedNode): void {
  // \p{C}: control, format and unassigned characters, and halves of surrogate pairs.
  if (host === "" || /[\s\p{C}]/u.test(host))
    throw notExpressibleError(
      "a host that is empty or holds white space or control characters",
      "a host name or address",
    );
  if (!Number.isInteger(port) || port < 1 || port > 65535)
    throw notExpressibleError(
      `the port ${port} of ${host}`,
      `a number from 1 to 65535, such as ${DEFAULT_PORT}`,
    );
}
