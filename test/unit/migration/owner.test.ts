/** Tests ownership across a resource rename, in which Pulumi creates the new resource before deleting the old one. */
import type { Entry } from "../../../core/engine/journal";
import { createOwnershipEntry } from "../../../core/engine/journal";
import { findOtherOwner } from "../../../core/migration/session/owner";

const discardLog = () => undefined;
const at = "2026-01-02T03:04:05Z";
const earlier = { log: discardLog, urns: ["urn:zookeeper"] };
const renamed = { log: discardLog, urns: ["urn:renamed"] };

function buildOwnerEntries(...urns: readonly string[]): Entry[] {
  return urns.reduce<Entry[]>(
    (entries, urn) => [...entries, createOwnershipEntry(entries, { what: "migration", by: [urn], at })],
    [],
  );
}

test("the resource that was created last is the owner, regardless of the order of the entries", () => {
  const entries = buildOwnerEntries("urn:zookeeper", "urn:renamed");
  for (const ordered of [entries, entries.toReversed()]) {
    expect(findOtherOwner(ordered, "migration", earlier)).toBe("urn:renamed");
    expect(findOtherOwner(ordered, "migration", renamed)).toBeUndefined();
  }
  expect(findOtherOwner(entries, "ensemble", earlier)).toBeUndefined();
});

test("there is no other owner if the caller has an alias, no owner was recorded, or the caller has no URN", () => {
  const entries = buildOwnerEntries("urn:zookeeper");
  expect(
    findOtherOwner(entries, "migration", { log: discardLog, urns: ["urn:renamed", "urn:zookeeper"] }),
  ).toBeUndefined();
  expect(findOtherOwner([], "migration", renamed)).toBeUndefined();
  expect(findOtherOwner(entries, "migration", { log: discardLog })).toBeUndefined();
});
