/**
 * Pegasus's tables as data, and their three forms: text with padded cells, `-j` JSON indented by four spaces, and
 * HTTP's JSON on one line. As in the real servers, all three come from one description, so that the shell and HTTP
 * always agree.
 */
export interface PairsTable {
  readonly name: string;
  readonly pairs: readonly (readonly [key: string, value: string])[];
}

export interface GridTable {
  readonly name: string;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
  /** Columns from this one on are right-aligned, without padding at the end. */
  readonly rightFrom?: number;
}

export type Table = PairsTable | GridTable;

/** Formats a table as text, without a trailing blank line. */
export function formatTable(table: Table): string {
  return `[${table.name}]\n${"pairs" in table ? formatPairsTable(table) : formatGridTable(table)}`;
}

/** Formats several tables as text, each followed by a blank line. */
export function formatTables(tables: readonly Table[]): string {
  return tables.map((table) => `${formatTable(table)}\n`).join("");
}

/** Converts tables to the object that the shell's `-j` option and the HTTP API print as JSON. */
export function toTablesJson(tables: readonly Table[]): Record<string, Record<string, unknown>> {
  return Object.fromEntries(
    tables.map((table) => [
      table.name,
      "pairs" in table ? Object.fromEntries(table.pairs) : toGridJson(table),
    ]),
  );
}

function formatPairsTable({ pairs }: PairsTable): string {
  const keyWidth = getMaxLength(pairs.map(([key]) => key)) + 2;
  const valueWidth = getMaxLength(pairs.map(([, value]) => value));
  return pairs.map(([key, value]) => `${key.padEnd(keyWidth)}: ${value.padEnd(valueWidth)}\n`).join("");
}

function formatGridTable({ columns, rows, rightFrom = columns.length }: GridTable): string {
  const widths = columns.map(
    (column, index) => getMaxLength([column, ...rows.map((row) => row[index] ?? "")]) + 2,
  );
  const formatRow = (cells: readonly string[]) =>
    `${cells.map((cell, index) => (index >= rightFrom ? cell.padStart(widths[index] ?? 0) : cell.padEnd(widths[index] ?? 0))).join("")}\n`;
  return [columns, ...rows].map(formatRow).join("");
}

function toGridJson({ columns, rows }: GridTable): Record<string, unknown> {
  return Object.fromEntries(
    rows.map((row) => [
      row[0] ?? "",
      Object.fromEntries(columns.map((column, index) => [column, row[index] ?? ""])),
    ]),
  );
}

function getMaxLength(cells: readonly string[]): number {
  return Math.max(0, ...cells.map((cell) => cell.length));
}
