import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Tried } from "../../chaos/tried";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "tried-"));
});
afterEach(() => rmSync(folder, { recursive: true }));

test("--resume starts a shard that the earlier run did not reach, and refuses a different build of the program", () => {
  const file = join(folder, "tried", "pegasus-recover-1-of-2.jsonl");
  const mover = join(folder, "mover.cjs");
  writeFileSync(mover, "one version");

  expect(Tried.goOn(file, mover)).toMatchObject({ relays: [], outcomes: [] });

  writeFileSync(mover, "another version");
  expect(() => Tried.goOn(file, mover)).toThrow("the earlier run tested a different build");
});
