/** Pulumi treats a renamed resource as new: it creates the new resource first, and then deletes the old resource. */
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

test("the resource that was created last is the owner, regardless of the order of the entries", () => {
  const entries = owned("urn:zookeeper", "urn:renamed");
  for (const told of [entries, entries.toReversed()]) {
    expect(otherOwner(told, "migration", earlier)).toBe("urn:renamed");
    expect(otherOwner(told, "migration", renamed)).toBeUndefined();
  }
  expect(otherOwner(entries, "ensemble", earlier)).toBeUndefined();
});

test("there is no other owner if the caller has an alias, no owner was recorded, or the caller has no URN", () => {
  const entries = owned("urn:zookeeper");
  expect(otherOwner(entries, "migration", { say, urns: ["urn:renamed", "urn:zookeeper"] })).toBeUndefined();
  expect(otherOwner([], "migration", renamed)).toBeUndefined();
  expect(otherOwner(entries, "migration", { say })).toBeUndefined();
});
