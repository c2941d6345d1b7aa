/**
 * Reads single values from a table's row. All values are text, in JSON too. A count that is not a number must be an
 * error, since any comparison with NaN would make the health check wrong.
 */
import { UnreadableAnswer } from "./answer";
import type { Row } from "./sections";

/** @throws UnreadableAnswer if the column is missing */
export function text(row: Row, column: string): string {
  const value = row[column];
  if (value === undefined) {
    throw new UnreadableAnswer(`a column ${column}`, `columns ${Object.keys(row).join(", ") || "none"}`);
  }
  return value;
}

/** Returns undefined if the column is missing, as on older servers, or is empty or `-`. */
export function optionalText(row: Row, column: string): string | undefined {
  const value = row[column];
  return value === undefined || value === "-" || value === "" ? undefined : value;
}

/** Reads a non-negative integer. */
export function count(row: Row, column: string): number {
  const value = text(row, column);
  if (!/^\d+$/.test(value)) throw new UnreadableAnswer(`${column} as a count`, value);
  return Number(value);
}

export function optionalCount(row: Row, column: string): number | undefined {
  return row[column] === undefined ? undefined : count(row, column);
}

export function decimal(row: Row, column: string): number {
  const value = text(row, column);
  if (!/^-?\d+(\.\d+)?$/.test(value)) throw new UnreadableAnswer(`${column} as a number`, value);
  return Number(value);
}

export function flag(row: Row, column: string): boolean {
  const value = text(row, column);
  if (value !== "true" && value !== "false") throw new UnreadableAnswer(`${column} as true or false`, value);
  return value === "true";
}

/**
 * Returns undefined for Pegasus's placeholders for a missing address: `-`, `invalid address` and `invalid host_port`.
 */
export function address(row: Row, column: string): string | undefined {
  const value = text(row, column);
  return value === "" || value === "-" || value.startsWith("invalid ") ? undefined : value;
}
