/**
 * Reads Pegasus's tables.
 *
 *     answer  = section *( blank section )
 *     section = "[" name "]" NL ( pairs | grid )
 *     pairs   = 1*( key 2*SP ":" SP value NL *continuation )    ; a value may run over lines: `{` … `}`
 *     grid    = header NL *row                                   ; cells stand at least two blanks apart
 *
 * Cells contain no blanks.
 */
import { UnreadableAnswer } from "./answer";

export type Row = Readonly<Record<string, string>>;

/** A section has either pairs or rows. */
export interface Section {
  readonly pairs: Row;
  readonly rows: readonly Row[];
}

export type Sections = ReadonlyMap<string, Section>;

/** Reads every section of an answer. @throws UnreadableAnswer if a line belongs to no section */
export function readSections(body: string): Sections {
  const sections = new Map<string, Section>();
  const lines = body.split("\n").map((line) => line.trimEnd());
  let index = 0;
  while (index < lines.length) {
    if (lines[index] === "") {
      index++;
      continue;
    }
    const name = SECTION_NAME.exec(lines[index] ?? "")?.[1];
    if (name === undefined) throw new UnreadableAnswer("a line [section]", lines[index] ?? "");
    if (sections.has(name)) throw new UnreadableAnswer(`one section [${name}]`, "two");
    const start = ++index;
    while (index < lines.length && lines[index] !== "" && !SECTION_NAME.test(lines[index] ?? "")) index++;
    sections.set(name, parseSection(name, lines.slice(start, index)));
  }
  return sections;
}

/** @throws UnreadableAnswer if the section is missing */
export function getSectionRows(sections: Sections, name: string): readonly Row[] {
  return getSection(sections, name).rows;
}

/** @throws UnreadableAnswer if the section is missing */
export function getSectionPairs(sections: Sections, name: string): Row {
  return getSection(sections, name).pairs;
}

function getSection(sections: Sections, name: string): Section {
  const found = sections.get(name);
  if (found === undefined) {
    throw new UnreadableAnswer(
      `a section [${name}]`,
      `sections ${[...sections.keys()].join(", ") || "none"}`,
    );
  }
  return found;
}

const SECTION_NAME = /^\[([\w.]+)\]$/;
const PAIR = /^(\S+)\s+:(?: (.*))?$/;

function parseSection(name: string, lines: readonly string[]): Section {
  const [first, ...rest] = lines;
  if (first === undefined) throw new UnreadableAnswer(`lines below [${name}]`, "none");
  if (PAIR.test(first)) return { pairs: parsePairs(lines), rows: [] };
  const columns = first.split(/\s+/);
  return { pairs: {}, rows: rest.map((line) => parseGridRow(name, columns, line)) };
}

function parsePairs(lines: readonly string[]): Row {
  const pairs: Record<string, string> = {};
  let key = "";
  for (const line of lines) {
    const pair = PAIR.exec(line);
    if (pair?.[1] !== undefined) {
      key = pair[1];
      pairs[key] = (pair[2] ?? "").trim();
    } else {
      pairs[key] = `${pairs[key] ?? ""}\n${line}`;
    }
  }
  return pairs;
}

function parseGridRow(name: string, columns: readonly string[], line: string): Row {
  const cells = line.trim().split(/\s+/);
  if (cells.length !== columns.length) {
    throw new UnreadableAnswer(`${columns.length} cells in each row of [${name}]`, line);
  }
  return Object.fromEntries(columns.map((column, index) => [column, cells[index] ?? ""]));
}
