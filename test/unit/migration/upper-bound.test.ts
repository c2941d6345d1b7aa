/** A reviewed plan shows counts rounded up to a bound, so that ongoing writes do not invalidate the review. */
import * as fc from "fast-check";
import { roundUpToBound } from "../../../core/migration/plan/bounds";

test.each([
  [0, 1],
  [1, 2],
  [9, 10],
  [10, 20],
  [20_134, 50_000],
  [99_999, 100_000],
  [100_000, 200_000],
])("%i is under %i", (value, bound) => expect(roundUpToBound(value)).toBe(bound));

test("the bound exceeds the value by at most a factor of 2.5, and is 1, 2 or 5 followed by zeros", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 1e12 }), (value) => {
      const bound = roundUpToBound(value);
      expect(bound).toBeGreaterThan(value);
      expect(bound).toBeLessThanOrEqual(value * 2.5);
      expect(String(bound)).toMatch(/^[125]0*$/);
    }),
  );
});
