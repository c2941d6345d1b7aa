import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ProgressLog } from "../../chaos/progress-log";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "tried-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

test("--resume starts a shard that the earlier run did not reach, and refuses a different build of the program", () => {
  const file = join(directory, "tried", "pegasus-recover-1-of-2.jsonl");
  const mover = join(directory, "mover.cjs");
  writeFileSync(mover, "one version");

  expect(ProgressLog.resume(file, mover)).toMatchObject({ relays: [], outcomes: [] });

  writeFileSync(mover, "another version");
  expect(() => ProgressLog.resume(file, mover)).toThrow("the earlier run tested a different build");
});
