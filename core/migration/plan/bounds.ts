/**
 * Formats numbers as upper bounds. Exact counts change every second while clients write, and the reviewed plan must
 * equal the plan that `up` runs.
 */

/** Returns the next higher number in the series 1, 2, 5, 10, 20, 50, … */
export function roundUpToBound(value: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return [1, 2, 5, 10].map((factor) => factor * power).find((bound) => bound > value) ?? 10 * power;
}

export function formatCountUpperBound(value: number): string {
  return roundUpToBound(value).toLocaleString("en").replaceAll(",", " ");
}

export function formatBytesUpperBound(value: number): string {
  const bound = roundUpToBound(value);
  if (bound >= 1e9) return `${bound / 1e9} GB`;
  if (bound >= 1e6) return `${bound / 1e6} MB`;
  if (bound >= 1e3) return `${bound / 1e3} kB`;
  return `${bound} B`;
}
