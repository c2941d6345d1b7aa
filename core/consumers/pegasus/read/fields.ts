/**
 * Reads single values from a table's row. All values are text, in JSON too. A count that is not a number must be an
 * error, since any comparison with NaN would make the health check wrong.
 */
import { UnreadableAnswer } from "./answer";
import type { Row } from "./sections";

/** A column that must be there. */
export function text(row: Row, column: string): string {
  const value = row[column];
  if (value === undefined) {
    throw new UnreadableAnswer(`a column ${column}`, `columns ${Object.keys(row).join(", ") || "none"}`);
  }
  return value;
}

/** A column that older servers leave out, or fill with `-`. */
export function optionalText(row: Row, column: string): string | undefined {
  const value = row[column];
  return value === undefined || value === "-" || value === "" ? undefined : value;
}

/** A whole number from 0 upwards. */
export function count(row: Row, column: string): number {
  const value = text(row, column);
  if (!/^\d+$/.test(value)) throw new UnreadableAnswer(`${column} as a count`, value);
  return Number(value);
}

export function optionalCount(row: Row, column: string): number | undefined {
  return row[column] === undefined ? undefined : count(row, column);
}

/** A number with decimals, such as a standard deviation. */
export function decimal(row: Row, column: string): number {
  const value = text(row, column);
  if (!/^-?\d+(\.\d+)?$/.test(value)) throw new UnreadableAnswer(`${column} as a number`, value);
  return Number(value);
}

/** `true` or `false`. */
export function flag(row: Row, column: string): boolean {
  const value = text(row, column);
  if (value !== "true" && value !== "false") throw new UnreadableAnswer(`${column} as true or false`, value);
  return value === "true";
}

/** An address, or undefined if Pegasus has none: `-`, `invalid address`, `invalid host_port`. */
export function address(row: Row, column: string): string | undefined {
  const value = text(row, column);
  return value === "" || value === "-" || value.startsWith("invalid ") ? undefined : value;
}
