/**
 * Sets values in a Pegasus config.ini by editing its lines.
 *
 * Half of a real config.ini is comments, and npm's `ini` would lose them. So only the characters of a value are
 * replaced. Indentation, comments and line endings stay. Of two equal keys the first one is edited, since the server
 * reads that one. A missing key is added after the last key of its section, in the same style.
 */
import { isDeepStrictEqual } from "node:util";
import { applyEdits, type Edit } from "../edit";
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
  let content = escapeCommentMarkers(change.value);
  if (equals === undefined) content = ` = ${content}`;
  else if (raw === "" && equals > keyEnd) content = ` ${content}`;
  return [{ offset: valueStart, length: valueEnd - valueStart, content }];
}

/** Adds all missing keys of a section in one edit, in the order asked for. */
function insertMissingKeys(text: string, section: IniSection, wanted: readonly IniChange[]): Edit[] {
  const missing = wanted.filter((change) => !section.entries.some(({ key }) => key === change.key));
  if (missing.length === 0) return [];
  const model = section.entries.at(-1);
  const offset = model?.lineEnd ?? section.headerEnd;
  const [indent, between] = model ? detectEntryStyle(text, model) : ["  ", " = "];
  const ending = detectLineEnding(text);
  const lines = missing.map(({ key, value }) => `${indent}${key}${between}${escapeCommentMarkers(value)}`);
  const ended = text[offset - 1] === "\n";
  const content = ended ? lines.map((line) => line + ending) : lines.map((line) => ending + line);
  return [{ offset, length: 0, content: content.join("") }];
}

function detectEntryStyle(
  text: string,
  { keyStart, keyEnd, equals, valueStart }: IniEntry,
): [indent: string, between: string] {
  const indent = text.slice(text.lastIndexOf("\n", keyStart - 1) + 1, keyStart).replaceAll("\r", "");
  if (equals === undefined) return [indent, " = "];
  const before = text.slice(keyEnd, equals);
  const after = text.slice(equals + 1, valueStart);
  return [indent, `${before}=${after === "" && before !== "" ? " " : after}`];
}

function escapeCommentMarkers(value: string): string {
  return value.replace(/[#;]/g, "^$&");
}

function assertWritableAsIni({ section, key, value }: IniChange): void {
  const controlCharacter = /[\0-\x1f\x7f]/;
  if (
    section !== trimIniWhitespace(section) ||
    section === "" ||
    controlCharacter.test(section) ||
    /[\]=#;]/.test(section)
  )
    throw notExpressibleError("such a section name", "a name without ], =, #, ; and control characters");
  if (key !== trimIniWhitespace(key) || key === "" || controlCharacter.test(key) || /^\[|[=#;]/.test(key))
    throw notExpressibleError(`such a key in [${section}]`, "a name without =, #, ; and control characters");
  if (controlCharacter.test(value) || evaluateIniValue(escapeCommentMarkers(value)) !== value)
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
  for (const { section, key, value } of changes)
    expected.set(section, (expected.get(section) ?? new Map<string, string>()).set(key, value));
  if (!isDeepStrictEqual(readAllValues(after), expected))
    throw editNotVerifiedError("our own reader", "something else");
  crossCheckWithIni(before, after, changes);
}

function readAllValues(text: string): Map<string, Map<string, string>> {
  return new Map(
    parseIni(text).map(({ name, entries }) => [
      name,
      new Map(entries.flatMap(({ key, value, shadowed }) => (shadowed ? [] : [[key, value] as const]))),
    ]),
  );
}
