/**
 * Chooses the cases that a model test runs. A case takes a few tenths of a second, and there are about 30 000. So the
 * unit tier runs a fixed sample, and `npm run test:model` a sample that is 40 times as large, which includes every kill.
 * `PULUMI_ZOOKEEPER_MODEL_CASES=all` runs every case, in about two hours.
 */

/** The factor by which the default sample size is multiplied, or `all` to run every case. */
const SIZE = process.env["PULUMI_ZOOKEEPER_MODEL_CASES"] ?? "1";

/**
 * The Jest timeout of a model test. It can be generous, for busy machines, because stuck commands are detected in
 * virtual time.
 */
export const TIME_LIMIT_MS = SIZE === "1" ? 300_000 : 3_600_000;

const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

/**
 * Picks the same `size` cases each time, spaced by the golden ratio so that the sample cannot align with the list's
 * repeating variants.
 */
export function sampleCases<Case>(cases: readonly Case[], size: number): readonly Case[] {
  const wanted = SIZE === "all" ? Infinity : size * Number(SIZE);
  if (wanted >= cases.length) return cases;
  const positions = Array.from(
    { length: wanted },
    (_, index) => (((index + 1) * GOLDEN_RATIO) % 1) * cases.length,
  );
  const chosen = new Set(positions.map(Math.floor));
  return cases.filter((_, index) => chosen.has(index));
}
