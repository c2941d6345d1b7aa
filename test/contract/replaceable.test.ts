/** What prevents the replacement of a file on a real host. Each problem says how to remove the obstacle. */
import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { checkReplaceable } from "../../core/journal/replaceable";
import type { Host } from "../../core/host/contract";
import { createShellHost } from "../unit/shell";
import { setUpSshFixture } from "./ssh-fixture";
import { PLAIN_USER } from "./sshd";

const ssh = setUpSshFixture();

/** Creates a file that belongs to root, in its own directory. */
function createRootOwnedFile(folder: string, folderMode: number, mode: number): string {
  const path = ssh.path(`${folder}/metrika.xml`);
  mkdirSync(dirname(path));
  writeFileSync(path, "<yandex/>");
  chmodSync(dirname(path), folderMode);
  chmodSync(path, mode);
  return path;
}

async function listReplacementProblemsAsUser(path: string, user: string) {
  return listReplacementProblems(await ssh.open({ user }), path);
}

async function listReplacementProblems(host: Host, path: string) {
  const problems = await checkReplaceable(host, path);
  expect(readFileSync(path, "utf8")).toBe("<yandex/>");
  return problems.map(({ where, message, fix }) => `${where.replace(path, "FILE")}: ${message} ${fix}`);
}

test("root can replace its own file", async () => {
  expect(await listReplacementProblemsAsUser(createRootOwnedFile("free", 0o755, 0o644), "root")).toEqual([]);
});

test.each([
  ["read-only", 0o755, 0o644, /cannot be opened for writing: Permission denied.*set sudo: true/],
  ["folder", 0o755, 0o666, /no permission to create a file in \S+folder\. .*set sudo: true/],
  ["owner", 0o777, 0o666, /belongs to root, and the login may not change owners.*Set sudo: true/],
])("reports the obstacle for an unprivileged user: %s", async (folder, folderMode, mode, expected) => {
  const problems = await listReplacementProblemsAsUser(
    createRootOwnedFile(folder, folderMode, mode),
    PLAIN_USER,
  );
  expect(problems).toEqual([expect.stringMatching(expected)]);
});

test.each(["the file", "its directory"])("reports the immutable attribute of %s", async (which) => {
  const path = createRootOwnedFile(which.replace(" ", "-"), 0o755, 0o644);
  const locked = which === "the file" ? path : dirname(path);
  execFileSync("chattr", ["+i", locked]);
  try {
    expect(await listReplacementProblemsAsUser(path, "root")).toEqual([
      expect.stringMatching(/has the attributes i, so it cannot be replaced.*chattr -i -a/),
    ]);
  } finally {
    execFileSync("chattr", ["-i", locked]);
  }
});

test("reports a full disk", async () => {
  const path = createRootOwnedFile("full", 0o755, 0o644);
  const disk = dirname(path);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=16k", "tmpfs", disk]);
  try {
    writeFileSync(path, "<yandex/>");
    // Use a local shell, because the fixture's sshd does not see file systems that were mounted after it started.
    expect(
      await listReplacementProblems(
        createShellHost("zk1", ["find-obstacles.sh", "find-unsafe-links.sh"]),
        path,
      ),
    ).toEqual([expect.stringMatching(/\d+ KiB free on its disk/)]);
  } finally {
    execFileSync("umount", [disk]);
  }
});
