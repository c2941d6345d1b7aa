/** We check the release on the operator's own disk against its checksum before we send anything. */
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { formatProblem } from "../../../../core/engine/errors";
import { checkReleaseFile } from "../../../../core/zookeeper/install/release-file";
import { SHA512 } from "../samples";

const folder = mkdtempSync(join(tmpdir(), "release-"));
afterAll(() => rmSync(folder, { recursive: true }));

test("a file that is another, or is not there", () => {
  const path = join(folder, "zookeeper.tar.gz");
  const check = (sha512: string) =>
    checkReleaseFile({ distribution: { path, sha512 } }).map(formatProblem).join();
  expect(check(SHA512)).toContain(`distribution.path: found no file ${path} that can be read`);
  writeFileSync(path, "a release");
  const sum = createHash("sha512").update("a release").digest("hex");
  expect(check(SHA512)).toContain(`found SHA-512 ${sum} of ${path}; expected SHA-512 ${SHA512}`);
  expect(check(sum.toUpperCase())).toBe("");
});

test("what each host fetches is checked there", () => {
  expect(checkReleaseFile({ distribution: { url: "https://example.com/a", sha512: SHA512 } })).toEqual([]);
});
