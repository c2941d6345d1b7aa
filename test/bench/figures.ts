/** Helpers for reporting measurements. */

/** Prints a measurement and whether it meets its target. @returns `isMet` */
export function verdict(what: string, found: string, holds: boolean, expected: string): boolean {
  console.log(`${what.padEnd(20)} ${found.padEnd(10)} ${holds ? "ok" : "MISSED"} (${expected})`);
  return holds;
}

export function median(values: readonly number[]): number {
  return [...values].sort((one, other) => one - other)[Math.floor(values.length / 2)] ?? NaN;
}
