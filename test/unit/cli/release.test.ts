/** Tests which ZooKeeper release `init` chooses, with faked responses from Apache's download site. */
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chooseVersion, findRelease, verifyLocalArchive } from "../../../cli/init/release";
import { formatReleaseWarning } from "../../../core/zookeeper/config/releases";

const SHA512 = "ab".repeat(64);
const createFakeDownload = (text: string) =>
  jest.fn<Promise<Buffer>, [string]>(async () => Buffer.from(text));

test("the published checksum is fetched over HTTPS, and the hosts get the archive from this machine", async () => {
  const get = createFakeDownload(`${SHA512}  apache-zookeeper-3.8.4-bin.tar.gz\n`);
  const distribution = { path: "apache-zookeeper-3.8.4-bin.tar.gz", sha512: SHA512 };
  expect(await findRelease({ release: "3.8.4" }, get)).toEqual({ version: "3.8.4", distribution });
  expect(get.mock.calls).toEqual([[expect.stringMatching(/^https:.*-3\.8\.4-bin\.tar\.gz\.sha512$/)]]);
});

test("Apache's other site is asked if its archive has banned this machine", async () => {
  const get = createFakeDownload(SHA512).mockRejectedValueOnce(new Error("Timeout was reached"));
  expect((await findRelease({ release: "3.9.6" }, get)).distribution.sha512).toBe(SHA512);
});

test("a series stands for the archive's release, or else for its latest", async () => {
  const absent = { askWithSuggestion: async () => undefined };
  expect(await chooseVersion({ release: "3.8" }, absent)).toBe("3.8.6");
  expect(await chooseVersion({ release: "3.8", distribution: "zookeeper-3.8.4.tar.gz" }, absent)).toBe(
    "3.8.4",
  );
});

test("the version is asked for unless the options name it, and the preview does not warn of the suggestion", async () => {
  const accepting = { askWithSuggestion: async (_: string, suggested: string) => suggested };
  const absent = { askWithSuggestion: async () => undefined };
  expect(formatReleaseWarning(await chooseVersion({}, accepting))).toBeUndefined();
  expect(await chooseVersion({ distribution: "apache-zookeeper-3.8.4-bin.tar.gz" }, absent)).toBe("3.8.4");
  await expect(chooseVersion({}, absent)).rejects.toMatchObject({ code: "init-version-missing" });
});

test("a page without a checksum and a missing file are refused", async () => {
  await expect(findRelease({ release: "3.9.5" }, createFakeDownload("Please log in"))).rejects.toThrow(
    "no checksum",
  );
  await expect(findRelease({ release: "3.9.5", distribution: "/nowhere.tar.gz" })).rejects.toThrow(
    "[init-release-unknown]",
  );
});

test("a local archive is verified only if a checksum file is beside it, and refused if that differs", () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), "release-"));
  const archive = join(directory.path, "zookeeper.tar.gz");
  expect(verifyLocalArchive(archive, SHA512)).toMatch(/^Not verified/);
  writeFileSync(`${archive}.sha512`, `${SHA512.toUpperCase()}  zookeeper.tar.gz\n`);
  expect(verifyLocalArchive(archive, SHA512)).toMatch(/^Verified/);
  expect(() => verifyLocalArchive(archive, "cd".repeat(64))).toThrow("[init-archive-checksum-differs]");
});

test("a malformed --release is refused, also together with a local archive", async () => {
  await expect(findRelease({ release: "3.8", distribution: __filename })).rejects.toThrow(
    /^--release: found "3.8"; expected a release such as 3.7.1.*\[argument-invalid\]$/,
  );
});
