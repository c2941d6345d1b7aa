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
  if (text === "") throw malformedIniError(1, "an empty file");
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
  const found = parseIni(text).find(({ name }) => name === section);
  return found?.entries.find((entry) => entry.key === key && !entry.shadowed)?.value;
}

/** Converts a raw value into the value that Pegasus reads. */
export function evaluateIniValue(raw: string): string {
  const value = trimIniWhitespace(unescapeCommentMarkers(raw));
  return value.length > 2 && value.startsWith("%") && value.endsWith("%") ? "" : value;
}

/** Trims the same characters as Pegasus' `trim_string`. */
export function trimIniWhitespace(text: string): string {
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

function* iterateContentLines(text: string): Generator<Line> {
  for (let start = 0, number = 1; start < text.length; number++) {
    const feed = text.indexOf("\n", start);
    const end = feed < 0 ? text.length : feed + 1;
    const [from, to] = findContentRange(text, start, feed < 0 ? text.length : feed);
    if (from < to) yield { number, from, to, end };
    start = end;
  }
}

/** The part of a line before its comment, without the space around it. As in C, a NUL ends the line. */
function findContentRange(text: string, start: number, end: number): [from: number, to: number] {
  let from = start;
  while (from < end && " \t\r".includes(text[from] ?? "x")) from++;
  let to = from;
  for (; to < end; to++) {
    const character = text[to];
    if (character === "\0") break;
    if ((character === "#" || character === ";") && (to === from || text[to - 1] !== "^")) break;
  }
  while (to > from && " \t\r".includes(text[to - 1] ?? "x")) to--;
  return [from, to];
}

function parseSectionName(content: string, line: number): string {
  const right = unescapeCommentMarkers(content).indexOf("]");
  if (right < 0) throw malformedIniError(line, "a [ without ]");
  const name = trimIniWhitespace(unescapeCommentMarkers(content).slice(1, right));
  if (name === "") throw malformedIniError(line, "a section without a name");
  return name;
}

function parseEntry(text: string, line: Line, earlier: ReadonlySet<string>): IniEntry {
  const { from, to } = line;
  const sign = text.slice(from, to).indexOf("=");
  const equals = sign < 0 ? undefined : from + sign;
  let keyEnd = equals ?? to;
  while (keyEnd > from && " \t\r".includes(text[keyEnd - 1] ?? "x")) keyEnd--;
  const key = trimIniWhitespace(unescapeCommentMarkers(text.slice(from, keyEnd)));
  if (key === "") throw malformedIniError(line.number, "a = without a key");
  let valueStart = equals === undefined ? keyEnd : equals + 1;
  while (valueStart < to && " \t\r".includes(text[valueStart] ?? "x")) valueStart++;
  const empty = equals === undefined || valueStart === to;
  if (empty) valueStart = equals === undefined ? keyEnd : equals + 1;
  const valueEnd = empty ? valueStart : to;
  const value = evaluateIniValue(text.slice(valueStart, valueEnd));
  return {
    key,
    value,
    line: line.number,
    shadowed: earlier.has(key),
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
