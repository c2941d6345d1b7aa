/**
 * Reads config.ini as Pegasus does (`dsn::configuration::load`, utils/configuration.cpp).
 *
 *     line     = space? (comment | "[" section "]" anything | key ("=" value)?) comment?
 *     comment  = ("#" | ";") anything, anywhere in a line; `^#` and `^;` are the characters themselves
 *
 * There are no quotes, no continuation lines and no includes. Keys keep their case. Of two equal keys the first one
 * counts, and the server logs a warning. The server does not start when a section comes twice, a key comes before any
 * section, or a line starts with `[` and holds `=`; these are errors here too. The value `%name%` reads as empty.
 * `%{name}` is a placeholder of the deployment tools and stays as it is.
 */
import { malformedIniError } from "../errors";
import { requireEditableSize } from "../limits";

export interface IniEntry {
  readonly key: string;
  /** The value as Pegasus reads it, trimmed and unescaped. */
  readonly value: string;
  readonly line: number;
  /** Whether an earlier line of the section has the same key, in which case Pegasus ignores this entry. */
  readonly shadowed: boolean;
  readonly keyStart: number;
  readonly keyEnd: number;
  /** The offset of `=`. Undefined for a key without `=`, whose value is empty. */
  readonly equals: number | undefined;
  /** The offset of the raw value, excluding surrounding whitespace. For an empty value, the offset after `=`. */
  readonly valueStart: number;
  readonly valueEnd: number;
  /** The offset after the line feed, or the end of the text. */
  readonly lineEnd: number;
}

export interface IniSection {
  readonly name: string;
  readonly line: number;
  /** The offset after the header's line feed, or the end of the text. */
  readonly headerEnd: number;
  readonly entries: readonly IniEntry[];
}

/** A request to set a key to a value. */
export interface IniChange {
  readonly section: string;
  readonly key: string;
  readonly value: string;
}

/** @throws `ini-malformed` where Pegasus would not load the file. */
export function parseIni(text: string): IniSection[] {
  requireEditableSize(text);
  if (text === "") throw malformedIniError(1, "an empty file");
  if (!text.includes("\n") && /\r./.test(text))
    throw malformedIniError(
      1,
      "lines that end with a carriage return alone, which Pegasus reads as one line",
    );
  const sections = new Map<string, SectionBuilder>();
  let current: SectionBuilder | undefined;
  for (const line of iterateContentLines(text)) {
    const content = text.slice(line.from, line.to);
    if (content.startsWith("[")) {
      if (content.includes("="))
        throw malformedIniError(line.number, "a line that starts with [ and holds =");
      const name = parseSectionName(content, line.number);
      if (sections.has(name))
        throw malformedIniError(line.number, `the section [${name}] for the second time`);
      current = { name, line: line.number, headerEnd: line.end, entries: [], keys: new Set() };
      sections.set(name, current);
    } else {
      if (!current) throw malformedIniError(line.number, "a key before any section (or a byte order mark)");
      const entry = parseEntry(text, line, current.keys);
      current.keys.add(entry.key);
      current.entries.push(entry);
    }
  }
  return [...sections.values()];
}

/**
 * Returns the value as Pegasus reads it, or undefined if the section or the key is missing.
 * @throws `ini-malformed`
 */
export function getIniValue(text: string, section: string, key: string): string | undefined {
  const entries = parseIni(text).find(({ name }) => name === section)?.entries;
  return entries?.find((entry) => entry.key === key && !entry.shadowed)?.value;
}

/** Converts a raw value into the value that Pegasus reads. */
export function evaluateIniValue(raw: string): string {
  const value = trimIniWhitespace(unescapeCommentMarkers(raw));
  const isPercentName = value.length > 2 && value.startsWith("%") && value.endsWith("%");
  return isPercentName ? "" : value;
}

/** Trims the same characters as Pegasus' `trim_string`. */
export function trimIniWhitespace(text: string): string {
  // The lookbehind keeps the search linear in a long run of white space.
  return text.replace(/^[ \t\r\n]+/, "").replace(/(?<![ \t\r\n])[ \t\r\n]+$/, "");
}

interface SectionBuilder extends IniSection {
  readonly entries: IniEntry[];
  readonly keys: Set<string>;
}

interface Line {
  /** Counted from 1. */
  readonly number: number;
  /** The start and end offsets of the line's content, excluding the comment and surrounding whitespace. */
  readonly from: number;
  readonly to: number;
  /** The offset after the line feed, or the end of the text. */
  readonly end: number;
}

/** Yields the lines that have more than white space and a comment. */
function* iterateContentLines(text: string): Generator<Line> {
  let start = 0;
  for (let number = 1; start < text.length; number++) {
    const lineFeed = text.indexOf("\n", start);
    const limit = lineFeed < 0 ? text.length : lineFeed;
    const end = Math.min(limit + 1, text.length);
    const from = skipBlanks(text, start, limit);
    const to = skipBlanksBackwards(text, findCommentStart(text, from, limit), from);
    if (from < to) yield { number, from, to, end };
    start = end;
  }
}

/** Returns the offset of the first `#` or `;` without a `^` before it, or else `limit`. As in C, a NUL ends the line too. */
function findCommentStart(text: string, from: number, limit: number): number {
  for (let offset = from; offset < limit; offset++) {
    const character = text[offset];
    const isMarker = character === "#" || character === ";";
    if (character === "\0" || (isMarker && text[offset - 1] !== "^")) return offset;
  }
  return limit;
}

const BLANKS = " \t\r";

function skipBlanks(text: string, start: number, limit: number): number {
  let offset = start;
  while (offset < limit && BLANKS.includes(text.charAt(offset))) offset++;
  return offset;
}

function skipBlanksBackwards(text: string, end: number, limit: number): number {
  let offset = end;
  while (offset > limit && BLANKS.includes(text.charAt(offset - 1))) offset--;
  return offset;
}

function parseSectionName(content: string, line: number): string {
  const closingBracket = unescapeCommentMarkers(content).indexOf("]");
  if (closingBracket < 0) throw malformedIniError(line, "a [ without ]");
  const name = trimIniWhitespace(unescapeCommentMarkers(content).slice(1, closingBracket));
  if (name === "") throw malformedIniError(line, "a section without a name");
  return name;
}

function parseEntry(text: string, line: Line, earlierKeys: ReadonlySet<string>): IniEntry {
  const { from, to } = line;
  const equalsInLine = text.slice(from, to).indexOf("=");
  const equals = equalsInLine < 0 ? undefined : from + equalsInLine;
  const keyEnd = skipBlanksBackwards(text, equals ?? to, from);
  const key = trimIniWhitespace(unescapeCommentMarkers(text.slice(from, keyEnd)));
  if (key === "") throw malformedIniError(line.number, "a = without a key");
  // The content has no trailing blanks, so an empty value begins and ends at `to`.
  const valueStart = equals === undefined ? to : skipBlanks(text, equals + 1, to);
  const valueEnd = to;
  const value = evaluateIniValue(text.slice(valueStart, valueEnd));
  return {
    key,
    value,
    line: line.number,
    shadowed: earlierKeys.has(key),
    keyStart: from,
    keyEnd,
    equals,
    valueStart,
    valueEnd,
    lineEnd: line.end,
  };
}

function unescapeCommentMarkers(raw: string): string {
  return raw.replace(/\^([#;])/g, "$1");
}
