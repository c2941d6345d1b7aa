/** Tests the progress line that is logged during replication. */
import { formatProgress } from "../../../../core/zookeeper/steps/cutover/replicate";

test("shows the lag and the relay's rate, and the remaining time only while the lag shrinks", () => {
  const before = { at: 1000, behind: 20_000, verified: 0 };
  expect(formatProgress(before, { at: 3000, behind: 10_000, verified: 16_000 })).toBe(
    "10000 transactions behind, 8000 a second, about 2 s left",
  );
  expect(formatProgress(before, { at: 2000, behind: 21_000, verified: 500 })).toBe(
    "21000 transactions behind, 500 a second",
  );
});
