/** The checks of a backup before it is restored. `contract/backup-suite.ts` covers writing one. */
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { inspectBackup, streamBackup } from "../../../core/zookeeper/backup/backup-file";
import { EMPTY_TREE, encodeSnapshot } from "../model/data-files";

const BACKUP = encodeSnapshot({ ...EMPTY_TREE, counter: { version: 1, mzxid: 5n } });
const directory = mkdtempSync(join(tmpdir(), "backup-"));
afterAll(() => rmSync(directory, { recursive: true }));

function writeBackupFile(content: Buffer, checksummed = content) {
  const path = join(directory, "backup");
  writeFileSync(path, content);
  return {
    path,
    sha256: createHash("sha256").update(checksummed).digest("hex"),
    replaceData: false,
    attempt: 1,
  };
}

test("an intact backup is accepted, and streamed unchanged", async () => {
  const backup = writeBackupFile(BACKUP);
  expect(await inspectBackup(backup)).toMatchObject({ tree: { znodes: 5, maxZxid: 5n } });
  expect((await buffer(streamBackup(backup, undefined))).subarray(16, -13)).toEqual(BACKUP.subarray(16, -13));
});

test.each([
  ["a truncated file", () => writeBackupFile(BACKUP.subarray(0, -20)), "found a damaged file (truncated"],
  ["another backup", () => writeBackupFile(encodeSnapshot(EMPTY_TREE), BACKUP), "found the SHA-256 "],
  [
    "a missing file",
    () => ({ ...writeBackupFile(BACKUP), path: join(directory, "none") }),
    "found no readable file",
  ],
])("%s is refused, also if it appears after the preview", async (_, write, message) => {
  await expect(inspectBackup(write())).rejects.toThrow(message);
  await expect(buffer(streamBackup(write(), undefined))).rejects.toThrow(message);
});

test("a server's own snapshot is refused", async () => {
  const snapshot = encodeSnapshot({ ...EMPTY_TREE, sessions: new Map([[1n, 30_000]]) });
  await expect(inspectBackup(writeBackupFile(snapshot))).rejects.toThrow("[restore-file-not-backup]");
});
