/** Helpers for reporting measurements. */

/** Prints a measurement and whether it meets its target. @returns `isMet` */
export function printVerdict(label: string, found: string, isMet: boolean, expected: string): boolean {
  console.log(`${label.padEnd(20)} ${found.padEnd(10)} ${isMet ? "ok" : "MISSED"} (${expected})`);
  return isMet;
}

export function median(values: readonly number[]): number {
  return [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)] ?? NaN;
}
