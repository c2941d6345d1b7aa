/** Tests an installation in which the hosts download the release and systemd runs the servers. */
import { ensureEnsemble, removeEnsemble } from "../../core/migration/operations/install";
import type { EnsembleArgs } from "../../core/zookeeper/config/args";
import { modeOf } from "../lab/old-zookeeper";
import { cutOffFromOperator, reconnectToOperator } from "./direct/faults";
import { withDownload } from "./direct/download";
import { Scene, tell } from "./direct/scene";

const UNIT = "/etc/systemd/system/zookeeper.service";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.bare({ scenario: "zookeeper", systemd: true });
});
afterAll(() => scene.close());

test("the release is downloaded, verified, run by systemd, updated server by server, and removed with its unit", async () => {
  const { path, sha512 } = scene.lab.inventory.distribution;
  await withDownload(path, async (url) => {
    const args = (maxHeap: string): EnsembleArgs =>
      scene.target((target) => {
        Object.assign(target, { service: "systemd", distribution: { url, sha512 } });
        Object.assign(target["jvm"] as object, { maxHeap });
      });
    const installed = await tell((say) => ensureEnsemble(args("512m"), { say }));
    expect(installed.failed).toBe("");
    expect(installed.said).toContain(`fetch ${url}, check its SHA-512`);
    await expectServing("-Xmx512m");
    expect(await unit()).toMatchObject({ ActiveState: "active", UnitFileState: "enabled" });

    expect((await tell((say) => ensureEnsemble(args("448m"), { say }))).failed).toBe("");
    await expectServing("-Xmx448m");
    expect((await unit())["MainPID"]).toBe(await scene.on("zk-new1", "pgrep -x java"));

    expect((await tell((say) => removeEnsemble(args("448m"), { say }))).failed).toBe("");
    expect(await unit()).toMatchObject({ LoadState: "not-found", ActiveState: "inactive" });
    for (const { name } of scene.newEnsemble) {
      expect(await scene.on(name, `ls -d ${UNIT} /opt/zookeeper/apache-* 2>/dev/null || true`)).toBe("");
    }
  });
});

test("removal skips a dead host, but fails if a running host is only cut off from the operator", async () => {
  const target = scene.target();
  await scene.install(target);
  const remove = () => tell((say) => removeEnsemble(target, { say }));
  await cutOffFromOperator(scene, "zk-new3");
  expect((await remove()).failed).toContain("its server runs, as zk-new1 and zk-new2 can see");
  await reconnectToOperator(scene, "zk-new3");
  expect((await Promise.all(scene.newEnsemble.map(modeOf))).sort()).toEqual([
    "follower",
    "follower",
    "leader",
  ]);

  await scene.lab.host("zk-new3").kill();
  expect(await remove()).toEqual({
    failed: "",
    said: expect.stringContaining("zk-new3  gone: the others are removed without it"),
  });
  for (const name of ["zk-new1", "zk-new2"]) {
    expect(await scene.on(name, "ls -d /opt/zookeeper/apache-* 2>/dev/null || true")).toBe("");
  }
});

/** Expects one leader and two followers, each running with the given heap flag as the user `zookeeper`. */
async function expectServing(heap: string): Promise<void> {
  const modes = await Promise.all(scene.newEnsemble.map(modeOf));
  expect(modes.sort()).toEqual(["follower", "follower", "leader"]);
  for (const { name } of scene.newEnsemble) {
    expect(await scene.on(name, "ps -ww -o user:20= -o args= -C java")).toMatch(
      new RegExp(`^zookeeper .*${heap}`),
    );
  }
}

/** Returns the properties of the systemd unit on zk-new1. */
async function unit(): Promise<Record<string, string>> {
  const lines = (await scene.on("zk-new1", "systemctl show zookeeper")).split("\n");
  return Object.fromEntries(lines.map((line) => line.split("=", 2) as [string, string]));
}
