/**
 * Tests editing the two values that a migration changes. A migration and a rollback must leave the file byte for byte
 * unchanged.
 */
import * as fc from "fast-check";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { readZooKeeperSettings, applyZooKeeperSettings } from "../../../core/consumers/pegasus/config";

const NEW = "10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/chroot";

function migrateAndRollBack(original: Buffer): { moved: Buffer; back: Buffer } {
  const before = readZooKeeperSettings(original);
  const moved = applyZooKeeperSettings(original, { hostsList: NEW, recover: before.recover && "true" });
  return { moved, back: applyZooKeeperSettings(moved, before) };
}

test.each(["pegasus-config.ini", "pegasus-config.min.ini"])(
  "the stock %s is restored byte for byte",
  (name) => {
    const original = readFileSync(join(__dirname, "../editors/recorded", name));
    const { moved, back } = migrateAndRollBack(original);
    expect(readZooKeeperSettings(moved).hostsList).toBe(NEW);
    expect(moved.equals(original)).toBe(false);
    expect(back.equals(original)).toBe(true);
  },
);

test("in any file, the edit changes only the two values, and the rollback restores every byte", async () => {
  const blank = fc.constantFrom("", " ", "\t", "   ");
  const filler = fc.constantFrom(
    "",
    "; hosts_list = a",
    "# 注",
    "  timeout_ms = 10000",
    "x=%{y}",
    "hosts_list2 = b",
  );
  const arbitraryEntry = (key: string, value: fc.Arbitrary<string>) =>
    fc
      .tuple(blank, blank, blank, value, fc.constantFrom("", " ; why", "#why"))
      .map(([indent, left, right, text, comment]) => `${indent}${key}${left}=${right}${text}${comment}`);
  const arbitrarySection = (name: string, own: fc.Arbitrary<string>) =>
    fc
      .tuple(fc.array(filler, { maxLength: 3 }), own, fc.array(filler, { maxLength: 3 }))
      .map(([before, line, after]) => [`[${name}]`, ...before, line, ...after]);
  const zookeeper = arbitrarySection(
    "zookeeper",
    arbitraryEntry("hosts_list", fc.constantFrom("a:1", "a:1,b:2/x", "a:1, b:2")),
  );
  const meta = arbitrarySection(
    "meta_server",
    arbitraryEntry("recover_from_replica_server", fc.constantFrom("false", "true")),
  );
  const file = fc
    .tuple(zookeeper, meta, fc.boolean(), fc.constantFrom("\n", "\r\n"), fc.boolean())
    .map(([first, second, swapped, end, last]) => {
      const lines = swapped ? [...second, ...first] : [...first, ...second];
      return Buffer.from(lines.join(end) + (last ? end : ""));
    });
  await fc.assert(
    fc.property(file, (original) => {
      const { moved, back } = migrateAndRollBack(original);
      expect(readZooKeeperSettings(moved)).toEqual({ hostsList: NEW, recover: "true" });
      const changed = splitLines(moved).filter((line, index) => line !== splitLines(original)[index]);
      expect(changed.every((line) => /hosts_list|recover_from_replica_server/.test(line))).toBe(true);
      expect(back.toString()).toBe(original.toString());
    }),
  );
});

const splitLines = (bytes: Buffer) => bytes.toString().split("\n");
