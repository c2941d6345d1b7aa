/** Backs up and restores `version-2` in real directories. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { disableServer } from "../../../../core/zookeeper/server/disable";
import { backUp, hasBackup, observeBackup, restore } from "../../../../core/zookeeper/server/data/backup";
import { shellHost } from "../../shell";
import { listFiles } from "../../../../core/zookeeper/server/data/data-directory";

const host = shellHost("zk1");
let root: string;
beforeEach(() => (root = mkdtempSync(join(tmpdir(), "backup-"))));
afterEach(() => rmSync(root, { recursive: true }));

describe.each(["data", "logs"])("with the logs in %s", (logs) => {
  const backup = () => ({ dataDir: join(root, "data"), dataLogDir: join(root, logs), run: "r" });
  const files = () =>
    readdirSync(root, { recursive: true, encoding: "utf8" })
      .filter((path) => /\/(snapshot|log)\./.test(path))
      .map((path) => path.slice(path.indexOf("/") + 1))
      .sort();
  const put = (...names: string[]) => {
    for (const name of names) {
      const folder = join(root, name.startsWith("log") ? logs : "data", "version-2");
      mkdirSync(folder, { recursive: true });
      writeFileSync(join(folder, name), "");
    }
  };

  test("restores the original files, and deletes a copy that no server has written to", async () => {
    put("snapshot.1", "log.1");
    await backUp(host, backup());
    await disableServer(host, { ...backup(), alone: true });
    expect([await observeBackup(host, backup()), await hasBackup(host, backup())]).toEqual(["empty", true]);
    put("snapshot.2");
    await restore(host, backup());
    await restore(host, backup());
    expect(files()).toEqual(["version-2/log.1", "version-2/snapshot.1"]);
    expect(await hasBackup(host, backup())).toBe(false);
  });

  test("keeps directories with logs when the run starts over and when it is undone", async () => {
    for (const dir of ["data", logs]) mkdirSync(join(root, dir), { recursive: true });
    await backUp(host, backup());
    put("snapshot.2", "log.2");
    await backUp(host, backup());
    put("snapshot.3", "log.3");
    await restore(host, backup());
    expect(files()).toEqual([
      "version-2.aside-r.1/log.2",
      "version-2.aside-r.1/snapshot.2",
      "version-2.aside-r.2/log.3",
      "version-2.aside-r.2/snapshot.3",
    ]);
  });
});

test("lists the files of a version-2 that is a symbolic link", async () => {
  mkdirSync(join(root, "disk"));
  writeFileSync(join(root, "disk/log.1"), "");
  symlinkSync(join(root, "disk"), join(root, "version-2"));
  const { logs } = await listFiles(host, { dataDir: root, dataLogDir: root });
  expect(logs).toEqual([{ name: "log.1", bytes: 0 }]);
});
