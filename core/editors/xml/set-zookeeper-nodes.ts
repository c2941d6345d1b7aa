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
import { type Edit, applyEdits } from "../edit";
import { notExpressible } from "../errors";
import { replaceText, spaceBefore } from "./character-data";
import { crossCheckNodes } from "./cross-check";
import { DEFAULT_PORT, type FoundNode, type WantedNode, findEnsemble } from "./find-ensemble";
import { attributeRange, isElement } from "./tree";

/**
 * Returns the edits that set the nodes of `element` to `wanted`, or no edits if the nodes already match. Both
 * `parseXml` and `xml2js` verify that the result has exactly the wanted nodes and no other change.
 * @param element as for `readZooKeeperNodes`.
 * @throws what `readZooKeeperNodes` throws; `value-not-expressible` for an invalid host or port; `edit-not-verified`.
 */
export function setZooKeeperNodes(text: string, element: string, wanted: readonly WantedNode[]): Edit[] {
  wanted.forEach(refuseUnfit);
  const { nodes } = findEnsemble(text, element);
  if (wanted.length === 0) throw notExpressible("an empty list of nodes", "at least one server");

  const edits = [
    ...nodes.flatMap((node, at) => {
      const next = wanted[at];
      return next ? rewrite(text, node, next) : [withSpace(text, node.element)];
    }),
    ...append(text, nodes, wanted.slice(nodes.length)),
  ];
  if (edits.length > 0) crossCheckNodes({ before: text, after: applyEdits(text, edits) }, element, wanted);
  return edits;
}

function rewrite(text: string, node: FoundNode, wanted: WantedNode): Edit[] {
  const { hostElement, portElement, secureElement } = node;
  const edits: Edit[] = [];
  const indent = text.slice(spaceBefore(text, hostElement.start), hostElement.start);
  const insertions: string[] = [];

  if (wanted.host !== node.host) edits.push(replaceText(text, hostElement, wanted.host));
  if (wanted.port !== node.port) {
    if (portElement) edits.push(replaceText(text, portElement, String(wanted.port)));
    else insertions.push(`${indent}<port>${wanted.port}</port>`);
  }
  if (wanted.secure !== undefined && wanted.secure !== node.secure) {
    if (!wanted.secure && secureElement) edits.push(withSpace(text, secureElement));
    else if (secureElement) edits.push(replaceText(text, secureElement, "1"));
    else insertions.push(`${indent}<secure>1</secure>`);
  }
  if (insertions.length > 0)
    edits.push({ offset: (portElement ?? hostElement).end, length: 0, content: insertions.join("") });
  return edits;
}

function append(text: string, nodes: readonly FoundNode[], wanted: readonly WantedNode[]): Edit[] {
  const last = nodes.at(-1);
  if (!last || wanted.length === 0) return [];
  const separator = text.slice(spaceBefore(text, last.element.start), last.element.start);
  const serial = highestSerial(nodes);
  const copies = wanted.map((next, at) => {
    const changes = [...rewrite(text, last, next), ...renumber(text, last, serial + at + 1)];
    return separator + copy(text, last, changes);
  });
  return [{ offset: last.element.end, length: 0, content: copies.join("") }];
}

/** The text of `node` with these changes, without its comments and without settings that only that server has. */
function copy(text: string, node: FoundNode, changes: readonly Edit[]): string {
  const { element, hostElement, portElement, secureElement } = node;
  const kept = [hostElement, portElement, secureElement];
  const edits = [...changes];
  for (const item of element.content) {
    const own = isElement(item) ? !kept.includes(item) : item.kind !== "text";
    if (own) edits.push(withSpace(text, item));
  }
  const shifted = edits.map((edit) => ({ ...edit, offset: edit.offset - element.start }));
  return applyEdits(text.slice(element.start, element.end), shifted);
}

/** `index="3"` becomes `index="4"`, and `<node3>` becomes `<node4>`. A name without a number stays. */
function renumber(text: string, { element }: FoundNode, serial: number): Edit[] {
  const edits: Edit[] = [];
  const index = attributeRange(text, element, "index");
  if (index && NUMBER.test(text.slice(index.start, index.end)))
    edits.push({ offset: index.start, length: index.end - index.start, content: String(serial) });
  const digits = NUMBERED.exec(element.name)?.[1];
  if (digits !== undefined) {
    const at = "<node".length;
    edits.push({ offset: element.start + at, length: digits.length, content: String(serial) });
    edits.push({ offset: element.contentEnd + at + 1, length: digits.length, content: String(serial) });
  }
  return edits;
}

const NUMBER = /^[0-9]{1,9}$/;
const NUMBERED = /^node([0-9]{1,9})$/;

function highestSerial(nodes: readonly FoundNode[]): number {
  const serials = nodes.flatMap(({ index, element }) => [index, NUMBERED.exec(element.name)?.[1]]);
  return Math.max(
    0,
    ...serials.map((serial) => (serial !== undefined && NUMBER.test(serial) ? Number(serial) : 0)),
  );
}

function withSpace(text: string, { start, end }: { readonly start: number; readonly end: number }): Edit {
  const offset = spaceBefore(text, start);
  return { offset, length: end - offset, content: "" };
}

/** No host name has white space or control characters. All other characters are escaped. */
function refuseUnfit({ host, port }: WantedNode): void {
  // \p{C}: control, format and unassigned characters, and halves of surrogate pairs.
  if (host === "" || /[\s\p{C}]/u.test(host))
    throw notExpressible(
      "a host that is empty or holds white space or control characters",
      "a host name or address",
    );
  if (!Number.isInteger(port) || port < 1 || port > 65535)
    throw notExpressible(`the port ${port} of ${host}`, `a number from 1 to 65535, such as ${DEFAULT_PORT}`);
}
