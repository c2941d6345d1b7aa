/**
 * Reads the text of an element such as `<host>`, and changes it in place.
 *
 * Only the characters of the value are replaced. White space, comments and a CDATA section around it stay. So setting
 * the old value again gives the old bytes again. The exception is a value with character references: it comes back with
 * the characters themselves.
 */
import type { Edit } from "../edit";
import { MalformedNode, notExpressible } from "../errors";
import { lineAt } from "../text";
import { type Element, type Piece, type TextRange, isElement } from "./tree";

/** @throws MalformedNode when the element holds other elements or a reference that only a DTD could resolve. */
export function readText(text: string, element: Element): string {
  const parts = pieces(text, element);
  if (parts.some(({ kind, start, end }) => kind === "text" && OTHER_ENTITY.test(text.slice(start, end))))
    throw new MalformedNode(
      lineAt(text, element.start),
      `an entity in <${element.name}> that is not predefined`,
    );
  return trimSpace(parts.map(({ value }) => value).join(""));
}

const OTHER_ENTITY = /&(?!#|(?:amp|lt|gt|quot|apos);)/;

export function replaceText(text: string, element: Element, value: string): Edit {
  const values = pieces(text, element).filter(
    (piece) => piece.kind === "cdata" || trimSpace(text.slice(piece.start, piece.end)) !== "",
  );
  const [first] = values;
  const last = values.at(-1);
  if (!first || !last) {
    const { contentStart, contentEnd } = element;
    return { offset: contentStart, length: contentEnd - contentStart, content: escapeText(value) };
  }
  if (first === last && first.kind === "cdata") {
    if (value.includes("]]>")) throw notExpressible("]]> in a CDATA section", "a host name or address");
    return replaceInside(text, { start: first.start + 9, end: first.end - 3 }, value);
  }
  return replaceInside(text, { start: first.start, end: last.end }, escapeText(value));
}

/** Escapes everything that XML could read as markup, in an element or in a quoted attribute. */
export function escapeText(value: string): string {
  return value.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** Trims only what XML calls white space. */
export function trimSpace(value: string): string {
  return value.replace(/^[ \t\r\n]+/, "").replace(/(?<![ \t\r\n])[ \t\r\n]+$/, "");
}

/** Where the white space before `offset` begins. */
export function spaceBefore(text: string, offset: number): number {
  let at = offset;
  while (at > 0 && " \t\r\n".includes(text[at - 1] ?? "x")) at--;
  return at;
}

/** Replaces the text in the range, preserving its leading and trailing whitespace. */
function replaceInside(text: string, { start, end }: TextRange, content: string): Edit {
  const raw = text.slice(start, end);
  const value = trimSpace(raw);
  return { offset: start + raw.indexOf(value), length: value.length, content };
}

function pieces(text: string, element: Element): Piece[] {
  return element.content.flatMap((item) => {
    if (isElement(item))
      throw new MalformedNode(lineAt(text, item.start), `<${item.name}> inside <${element.name}>`);
    return item.kind === "other" ? [] : [item];
  });
}
