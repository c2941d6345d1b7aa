/**
 * Turns the bytes of a configuration file into text, and the edited text back into bytes.
 *
 * Valid UTF-8 is read as UTF-8, so that Chinese comments are readable in a diff. Any other file is read as Latin-1,
 * which has one character for each byte, so nothing is lost. (Old metrika.xml files often have comments in GBK.)
 *
 * The editors look only for ASCII characters below `@`. These are never a part of a longer character in UTF-8, Latin-1
 * or GBK. The exception is `[ \ ] ^` in GBK; ClickHouse and Pegasus read those byte by byte too. A byte order mark stays the
 * first character.
 */
import { isUtf8 } from "node:buffer";
import { applyEdits, type Edit } from "./edit";
import { notEncodableError } from "./errors";

export type Encoding = "utf8" | "latin1";

export interface FileText {
  readonly text: string;
  readonly encoding: Encoding;
}

/** Loses nothing: `encodeText(decodeText(bytes))` always equals `bytes`. */
export function decodeText(bytes: Buffer): FileText {
  const encoding = isUtf8(bytes) ? "utf8" : "latin1";
  return { text: bytes.toString(encoding), encoding };
}

/** @throws `text-not-encodable` when a Latin-1 text holds a character above U+00FF, which Latin-1 does not have. */
export function encodeText({ text, encoding }: FileText): Buffer {
  if (encoding === "latin1") {
    for (const character of text) {
      const codePoint = character.codePointAt(0) ?? 0;
      if (codePoint > 0xff) throw notEncodableError(codePoint);
    }
  }
  return Buffer.from(text, encoding);
}

/** Decodes, edits and encodes. Returns the same bytes when there is nothing to edit. */
export function editBytes(bytes: Buffer, edit: (text: string) => readonly Edit[]): Buffer {
  const { text, encoding } = decodeText(bytes);
  const edits = edit(text);
  return edits.length === 0 ? bytes : encodeText({ text: applyEdits(text, edits), encoding });
}

/** The line ending of the first line; `\n` when there is none. */
export function detectLineEnding(text: string): "\n" | "\r\n" {
  const first = text.indexOf("\n");
  return first > 0 && text[first - 1] === "\r" ? "\r\n" : "\n";
}

/** The line an offset lies on, counted from 1. */
export function getLineNumber(text: string, offset: number): number {
  let line = 1;
  let lineFeed = text.indexOf("\n");
  while (lineFeed >= 0 && lineFeed < offset) {
    line++;
    lineFeed = text.indexOf("\n", lineFeed + 1);
  }
  return line;
}
