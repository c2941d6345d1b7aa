/**
 * Reads the text of an element such as `<host>`, and changes it in place.
 *
 * Only the characters of the value are replaced. White space, comments and a CDATA section around it stay. So setting
 * the old value again gives the old bytes again. The exception is a value with character references: it comes back with
 * the characters themselves.
 */
import type { Edit } from "../edit";
import { MalformedNode, notExpressibleError } from "../errors";
import { getLineNumber } from "../text";
import { isElement, type Element, type TextPiece, type TextRange } from "./tree";

/** @throws MalformedNode when the element holds other elements or a reference that only a DTD could resolve. */
export function readElementText(text: string, element: Element): string {
  const parts = listTextPieces(text, element);
  if (
    parts.some(
      ({ kind, start, end }) => kind === "text" && CUSTOM_ENTITY_PATTERN.test(text.slice(start, end)),
    )
  )
    throw new MalformedNode(
      getLineNumber(text, element.start),
      `an entity in <${element.name}> that is not predefined`,
    );
  return trimSpace(parts.map(({ value }) => value).join(""));
}

const CUSTOM_ENTITY_PATTERN = /&(?!#|(?:amp|lt|gt|quot|apos);)/;

export function replaceElementText(text: string, element: Element, value: string): Edit {
  const values = listTextPieces(text, element).filter(
    (piece) => piece.kind === "cdata" || trimSpace(text.slice(piece.start, piece.end)) !== "",
  );
  const [first] = values;
  const last = values.at(-1);
  if (!first || !last) {
    const { contentStart, contentEnd } = element;
    return { offset: contentStart, length: contentEnd - contentStart, content: escapeText(value) };
  }
  if (first === last && first.kind === "cdata") {
    if (value.includes("]]>")) throw notExpressibleError("]]> in a CDATA section", "a host name or address");
    return replaceTrimmedRange(text, { start: first.start + 9, end: first.end - 3 }, value);
  }
  return replaceTrimmedRange(text, { start: first.start, end: last.end }, escapeText(value));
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
export function findWhitespaceStart(text: string, offset: number): number {
  let start = offset;
  while (start > 0 && " \t\r\n".includes(text[start - 1] ?? "x")) start--;
  return start;
}

/** Replaces the text in the range, preserving its leading and trailing whitespace. */
function replaceTrimmedRange(text: string, { start, end }: TextRange, content: string): Edit {
  const raw = text.slice(start, end);
  const value = trimSpace(raw);
  return { offset: start + raw.indexOf(value), length: value.length, content };
}

function listTextPieces(text: string, element: Element): TextPiece[] {
  return element.content.flatMap((item) => {
    if (isElement(item))
      throw new MalformedNode(getLineNumber(text, item.start), `<${item.name}> inside <${element.name}>`);
    return item.kind === "other" ? [] : [item];
  });
}
