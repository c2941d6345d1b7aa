/** Helpers for the options and the reports of measurements. */
import { InvalidArgumentError } from "commander";

/** Prints a measurement and whether it meets its target. @returns `isMet` */
export function printVerdict(label: string, found: string, isMet: boolean, expected: string): boolean {
  console.log(`${label.padEnd(20)} ${found.padEnd(10)} ${isMet ? "ok" : "MISSED"} (${expected})`);
  return isMet;
}

/** Prints a ratio and whether it is at most `aim`, which it returns. */
export function printAimVerdict(label: string, ratio: number, aim: number): boolean {
  return printVerdict(label, ratio.toFixed(2), ratio <= aim, `at most ${aim}`);
}

export function median(values: readonly number[]): number {
  return [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)] ?? NaN;
}

export function parseWholeNumber(text: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 0)
    throw new InvalidArgumentError("It must be a whole number, 0 or more.");
  return value;
}
