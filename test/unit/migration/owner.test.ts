/** For Pulumi, a renamed resource is a new one. Pulumi creates it first, and deletes the earlier one afterwards. */
import type { Entry } from "../../../core/engine/journal";
import { ownedBy } from "../../../core/engine/journal";
import { otherOwner } from "../../../core/migration/session/owner";

const say = () => undefined;
const at = "2026-01-02T03:04:05Z";
const earlier = { say, urns: ["urn:zookeeper"] };
const renamed = { say, urns: ["urn:renamed"] };

function owned(...urns: readonly string[]): Entry[] {
  return urns.reduce<Entry[]>(
    (entries, urn) => [...entries, ownedBy(entries, { what: "migration", by: [urn], at })],
    [],
  );
}

test("the one that was created last owns it, in whatever order the hosts tell their entries", () => {
  const entries = owned("urn:zookeeper", "urn:renamed");
  for (const told of [entries, entries.toReversed()]) {
    expect(otherOwner(told, "migration", earlier)).toBe("urn:renamed");
    expect(otherOwner(told, "migration", renamed)).toBeUndefined();
  }
  expect(otherOwner(entries, "ensemble", earlier)).toBeUndefined();
});

test("with aliases it is the same one; nobody else's where none was noted, or who asks has no name", () => {
  const entries = owned("urn:zookeeper");
  expect(otherOwner(entries, "migration", { say, urns: ["urn:renamed", "urn:zookeeper"] })).toBeUndefined();
  expect(otherOwner([], "migration", renamed)).toBeUndefined();
  expect(otherOwner(entries, "migration", { say })).toBeUndefined();
});
