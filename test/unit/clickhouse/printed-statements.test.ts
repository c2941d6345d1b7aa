/** Tests that the statements in our advice keep an unusual name of a table or a user as one identifier. */
import { formatIdentifier } from "../../../core/consumers/clickhouse/query";

test.each([
  [["db", "events_2"], "db.events_2"],
  [["my-db", ".inner.daily"], "`my-db`.`.inner.daily`"],
  [["1st; DROP `x`\\"], "`1st; DROP \\`x\\`\\\\`"],
  [["ana@example.com"], "`ana@example.com`"],
])("%j is written as %s", (parts, expected) => {
  expect(formatIdentifier(...parts)).toBe(expected);
});
