/**
 * Chooses the cases that a model test runs. There are about 30 000, which take hours, so a test runs a fixed sample.
 * `PULUMI_ZOOKEEPER_MODEL_CASES` multiplies its size: 40 includes every kill, and `all` every case. The default is 1, but
 * `npm run test:unit` sets a fraction that leaves a few cases for each scenario.
 */

const FACTOR = parseFactor(process.env["PULUMI_ZOOKEEPER_MODEL_CASES"] ?? "1");

const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

/**
 * Picks the same `size` cases each time, spaced by the golden ratio so that the sample cannot align with the list's
 * repeating variants.
 */
export function sampleCases<Case>(cases: readonly Case[], size: number): readonly Case[] {
  const wanted = scaleSampleSize(size);
  if (wanted >= cases.length) return cases;
  const positions = Array.from(
    { length: wanted },
    (_, index) => (((index + 1) * GOLDEN_RATIO) % 1) * cases.length,
  );
  const chosen = new Set(positions.map(Math.floor));
  return cases.filter((_, index) => chosen.has(index));
}

export function scaleSampleSize(size: number): number {
  return Math.ceil(size * FACTOR);
}

/** Rejects a value that would select no case, with which every sweep would pass. */
function parseFactor(text: string): number {
  const factor = text === "all" ? Infinity : Number(text);
  if (factor > 0) return factor;
  throw new Error(`found PULUMI_ZOOKEEPER_MODEL_CASES=${text}; expected a positive number, or all`);
}
