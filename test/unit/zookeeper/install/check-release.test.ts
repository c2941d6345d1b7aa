/** The release is checked before anything is sent to a host. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { formatProblem } from "../../../../core/engine/errors";
import { checkRelease } from "../../../../core/zookeeper/steps/install/check-release";
import { shellHost } from "../../shell";
import { SHA512 } from "../samples";

const folder = mkdtempSync(join(tmpdir(), "release-"));
afterAll(() => rmSync(folder, { recursive: true }));

const path = join(folder, "zookeeper.tar.gz");
mkdirSync(join(folder, "apache-zookeeper-3.7.1-bin"));
execFileSync("tar", ["-czf", path, "-C", folder, "apache-zookeeper-3.7.1-bin"]);
const sum = createHash("sha512").update(readFileSync(path)).digest("hex");

async function check(from: { path: string } | { url: string }, sha512 = sum, version = "3.7.1") {
  const problems = await checkRelease({ distribution: { ...from, sha512 }, version }, [shellHost("zk1")]);
  return problems.map(formatProblem).join();
}

test("refuses a file that is missing or has a different checksum", async () => {
  expect(await check({ path: `${path}.gone` })).toContain(`found no file ${path}.gone that can be read`);
  expect(await check({ path }, SHA512)).toContain(
    `found SHA-512 ${sum} of ${path}; expected SHA-512 ${SHA512}`,
  );
  expect(await check({ path }, sum.toUpperCase())).toBe("");
});

test.each([{ path }, { url: `file://${path}` }])(
  "refuses the release of another version: %j",
  async (from) => {
    expect(await check(from)).toBe("");
    expect(await check(from, sum, "3.8.4")).toMatch(/found ZooKeeper 3\.7\.1 in .*version 3\.8\.4/);
  },
);

test("refuses a URL that cannot be fetched or that returns a web page", async () => {
  expect(await check({ url: `file://${path}.gone` })).toMatch(
    /^zk1: distribution.url: found no download of .*curl/,
  );
  writeFileSync(join(folder, "login.html"), "<html>");
  expect(await check({ url: `file://${folder}/login.html` })).toContain("which is not a .tar.gz");
});
