/** Tests an installation in which the hosts download the release and systemd runs the servers. */
import { ensureEnsemble, removeEnsemble } from "../../../core/operations/ensemble/ensure";
import type { EnsembleArgs } from "../../../core/zookeeper/config/args";
import { queryServerMode } from "../../lab/old-zookeeper";
import { cutOffFromOperator, reconnectToOperator } from "../direct/faults";
import { withDownloadServer } from "../direct/download";
import { Scene, captureRun } from "../direct/scene";

const UNIT = "/etc/systemd/system/zookeeper.service";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.openWithoutTarget({ scenario: "zookeeper", systemd: true });
});
afterAll(() => scene.close());

test("the release is downloaded, verified, run by systemd, updated server by server, and removed with its unit", async () => {
  const { path, sha512 } = scene.lab.inventory.distribution;
  await withDownloadServer(path, async (url) => {
    const buildArgs = (maxHeap: string): EnsembleArgs =>
      scene.buildTargetArgs((target) => {
        Object.assign(target, { service: "systemd", distribution: { url, sha512 } });
        Object.assign(target["jvm"] as object, { maxHeap });
      });
    const installed = await captureRun((log) => ensureEnsemble(buildArgs("512m"), { log }));
    expect(installed.failed).toBe("");
    expect(installed.output).toContain(`fetch ${url}, check its SHA-512`);
    await expectTargetServesWithHeapFlag("-Xmx512m");
    expect(await readSystemdUnitProperties()).toMatchObject({
      ActiveState: "active",
      UnitFileState: "enabled",
    });

    expect((await captureRun((log) => ensureEnsemble(buildArgs("448m"), { log }))).failed).toBe("");
    await expectTargetServesWithHeapFlag("-Xmx448m");
    expect((await readSystemdUnitProperties())["MainPID"]).toBe(
      await scene.runOnHost("zk-new1", "pgrep -x java"),
    );

    expect((await captureRun((log) => removeEnsemble(buildArgs("448m"), { log }))).failed).toBe("");
    expect(await readSystemdUnitProperties()).toMatchObject({
      LoadState: "not-found",
      ActiveState: "inactive",
    });
    for (const { name } of scene.newEnsemble) {
      expect(await scene.runOnHost(name, `ls -d ${UNIT} /opt/zookeeper/apache-* 2>/dev/null || true`)).toBe(
        "",
      );
    }
  });
});

test("removal skips a dead host, but fails if a running host is only cut off from the operator", async () => {
  const target = scene.buildTargetArgs();
  await scene.installTarget(target);
  const removeTarget = () => captureRun((log) => removeEnsemble(target, { log }));
  await cutOffFromOperator(scene, "zk-new3");
  expect((await removeTarget()).failed).toContain("its server runs, as zk-new1 and zk-new2 can see");
  await reconnectToOperator(scene, "zk-new3");
  expect((await Promise.all(scene.newEnsemble.map(queryServerMode))).sort()).toEqual([
    "follower",
    "follower",
    "leader",
  ]);

  await scene.lab.host("zk-new3").kill();
  expect(await removeTarget()).toEqual({
    failed: "",
    output: expect.stringContaining("zk-new3  gone: the others are removed without it"),
  });
  for (const name of ["zk-new1", "zk-new2"]) {
    expect(await scene.runOnHost(name, "ls -d /opt/zookeeper/apache-* 2>/dev/null || true")).toBe("");
  }
});

/** Expects one leader and two followers, each running with the given heap flag as the user `zookeeper`. */
async function expectTargetServesWithHeapFlag(heap: string): Promise<void> {
  const modes = await Promise.all(scene.newEnsemble.map(queryServerMode));
  expect(modes.sort()).toEqual(["follower", "follower", "leader"]);
  for (const { name } of scene.newEnsemble) {
    expect(await scene.runOnHost(name, "ps -ww -o user:20= -o args= -C java")).toMatch(
      new RegExp(`^zookeeper .*${heap}`),
    );
  }
}

/** Returns the properties of the systemd unit on zk-new1. */
async function readSystemdUnitProperties(): Promise<Record<string, string>> {
  const lines = (await scene.runOnHost("zk-new1", "systemctl show zookeeper")).split("\n");
  return Object.fromEntries(lines.map((line) => line.split("=", 2) as [string, string]));
}
