/**
 * Sets values in a Pegasus config.ini by editing its lines.
 *
 * Half of a real config.ini is comments, and npm's `ini` would lose them. So only the characters of a value are
 * replaced. Indentation, comments and line endings stay. Of two equal keys the first one is edited, since the server
 * reads that one. A missing key is added after the last key of its section, in the same style.
 */
import { isDeepStrictEqual } from "node:util";
import { applyEdits, insertAt, type Edit } from "../edit";
import { editNotVerifiedError, notExpressibleError, sectionNotFoundError } from "../errors";
import { detectLineEnding } from "../text";
import { crossCheckWithIni } from "./cross-check";
import {
  evaluateIniValue,
  parseIni,
  trimIniWhitespace,
  type IniChange,
  type IniEntry,
  type IniSection,
} from "./parse-ini";

/**
 * Returns the edits that apply the changes, or no edits if the file already has those values. The result is verified
 * with both `parseIni` and npm's `ini`.
 * @throws `ini-malformed`, `section-not-found`, `value-not-expressible`, `edit-not-verified`
 */
export function setIniValues(text: string, changes: readonly IniChange[]): Edit[] {
  changes.forEach(assertWritableAsIni);
  assertNoDuplicateChanges(changes);
  const sections = parseIni(text);
  const edits: Edit[] = [];
  for (const name of new Set(changes.map((change) => change.section))) {
    const wanted = changes.filter((change) => change.section === name);
    const section = sections.find((candidate) => candidate.name === name);
    if (!section) throw sectionNotFoundError(name);
    edits.push(...wanted.flatMap((change) => replaceValue(text, section, change)));
    edits.push(...insertMissingKeys(text, section, wanted));
  }
  if (edits.length > 0) verifyEditedIni(text, applyEdits(text, edits), changes);
  return edits;
}

function replaceValue(text: string, section: IniSection, change: IniChange): Edit[] {
  const entry = section.entries.find(({ key }) => key === change.key);
  if (!entry || entry.value === change.value) return [];
  const { valueStart, valueEnd, keyEnd, equals } = entry;
  const raw = text.slice(valueStart, valueEnd);
  const hasSpaceBeforeEquals = equals !== undefined && equals > keyEnd;
  let content = escapeCommentMarkers(change.value);
  // A bare `key` needs its `=`, and `key =` needs a space after it.
  if (equals === undefined) content = ` = ${content}`;
  else if (raw === "" && hasSpaceBeforeEquals) content = ` ${content}`;
  return [{ offset: valueStart, length: valueEnd - valueStart, content }];
}

/** Adds all missing keys of a section in one edit, in the order asked for. */
function insertMissingKeys(text: string, section: IniSection, wanted: readonly IniChange[]): Edit[] {
  const missing = wanted.filter((change) => !section.entries.some(({ key }) => key === change.key));
  if (missing.length === 0) return [];
  const lastEntry = section.entries.at(-1);
  const offset = lastEntry?.lineEnd ?? section.headerEnd;
  const { indent, separator } = lastEntry ? detectEntryStyle(text, lastEntry) : DEFAULT_STYLE;
  const lineEnding = detectLineEnding(text);
  const lines = missing.map(({ key, value }) => `${indent}${key}${separator}${escapeCommentMarkers(value)}`);
  // A file that ends without a line feed stays that way.
  const followsLineFeed = text[offset - 1] === "\n";
  const content = lines.map((line) => (followsLineFeed ? line + lineEnding : lineEnding + line));
  return [insertAt(offset, content.join(""))];
}

interface EntryStyle {
  readonly indent: string;
  /** The `=` with the white space around it. */
  readonly separator: string;
}

const DEFAULT_STYLE: EntryStyle = { indent: "  ", separator: " = " };

function detectEntryStyle(text: string, { keyStart, keyEnd, equals, valueStart }: IniEntry): EntryStyle {
  const indent = text.slice(text.lastIndexOf("\n", keyStart - 1) + 1, keyStart).replaceAll("\r", "");
  if (equals === undefined) return { ...DEFAULT_STYLE, indent };
  const spaceBefore = text.slice(keyEnd, equals);
  const spaceAfter = text.slice(equals + 1, valueStart);
  // `key =` with an empty value does not show the space that a value would get.
  if (spaceBefore !== "" && spaceAfter === "") return { indent, separator: `${spaceBefore}= ` };
  return { indent, separator: `${spaceBefore}=${spaceAfter}` };
}

function escapeCommentMarkers(value: string): string {
  return value.replace(/[#;]/g, "^$&");
}

const CONTROL_CHARACTER = /[\0-\x1f\x7f]/;

function isPlainName(name: string): boolean {
  return (
    name !== "" && name === trimIniWhitespace(name) && !CONTROL_CHARACTER.test(name) && !/[=#;]/.test(name)
  );
}

function assertWritableAsIni({ section, key, value }: IniChange): void {
  if (!isPlainName(section) || section.includes("]"))
    throw notExpressibleError("such a section name", "a name without ], =, #, ; and control characters");
  if (!isPlainName(key) || key.startsWith("["))
    throw notExpressibleError(`such a key in [${section}]`, "a name without =, #, ; and control characters");
  const readsBackUnchanged = evaluateIniValue(escapeCommentMarkers(value)) === value;
  if (CONTROL_CHARACTER.test(value) || !readsBackUnchanged)
    throw notExpressibleError(
      `the value for [${section}] ${key}`,
      "one line without space around it, control characters, or % on both sides (Pegasus reads that as empty)",
    );
}

function assertNoDuplicateChanges(changes: readonly IniChange[]): void {
  const seen = new Set<string>();
  for (const { section, key } of changes) {
    const name = JSON.stringify([section, key]);
    if (seen.has(name))
      throw notExpressibleError(`two values for [${section}] ${key}`, "one value for each key");
    seen.add(name);
  }
}

function verifyEditedIni(before: string, after: string, changes: readonly IniChange[]): void {
  const expected = readAllValues(before);
  for (const { section, key, value } of changes) expected.getOrInsert(section, new Map()).set(key, value);
  if (!isDeepStrictEqual(readAllValues(after), expected))
    throw editNotVerifiedError("our own reader", "something else");
  crossCheckWithIni(before, after, changes);
}

/** Returns the values that Pegasus reads, by section and key. */
function readAllValues(text: string): Map<string, Map<string, string>> {
  const valuesBySection = new Map<string, Map<string, string>>();
  for (const { name, entries } of parseIni(text)) {
    const effectiveEntries = entries.filter(({ shadowed }) => !shadowed);
    valuesBySection.set(name, new Map(effectiveEntries.map(({ key, value }) => [key, value])));
  }
  return valuesBySection;
}
