/** Tests moves with Java 8 on all hosts, as in CDH. */
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { SOURCE_SERVER_SCRIPT, Scene } from "../direct/scene";
import { readTree, createZnodes } from "../direct/tree";
import { ensureCondaPackage } from "../harness/conda-packages";

/** Installs Java 8 from the directory $1 on this machine, and removes the lab's JVM flags, which need Java 17. */
const INSTALL = `set -e
mkdir /opt/java-8; mount --bind "$1" /opt/java-8; ln -s /opt/java-8/bin/java /usr/local/bin/java
sed -i /JAVA_TOOL_OPTIONS/d /root/.bashrc`;

let scene: Scene;
beforeAll(async () => {
  const home = await ensureCondaPackage("java-8");
  scene = await Scene.openWithoutTarget({ scenario: "zookeeper", systemd: true });
  await Promise.all(scene.lab.specs.map(({ name }) => scene.runOnHost(name, INSTALL, home)));
  const restart = `${SOURCE_SERVER_SCRIPT} stop; sed -i /JVMFLAGS/d /opt/zookeeper-3.4.14/conf/java.env; ${SOURCE_SERVER_SCRIPT} start`;
  await Promise.all(scene.lab.oldEnsemble.map(({ name }) => scene.runOnHost(name, restart)));
  await waitForLabQuorum(scene.lab.oldEnsemble);
}, 900_000);
afterAll(() => scene?.close());

test("a live migration and a rollback by snapshot work on Java 8", async () => {
  const { inventory } = scene.lab;
  const written = scene.buildRawArgs((args) => {
    Object.assign(args.target, { jvm: { initialHeap: "64m", maxHeap: "256m" }, startsWithData: true });
    args["strategy"] = "live";
  });
  const readJavaExecutable = (name: string) => scene.runOnHost(name, 'readlink "/proc/$(pgrep -x java)/exe"');
  expect((await runPreview(written)).refused).toBe("");
  const args = await discoverMigrationArgs(written);
  await scene.installTarget(args.target);
  expect((await scene.migrate(args)).failed).toBe("");
  expect(await readJavaExecutable("zk-new1")).toContain("/opt/java-8/");
  await createZnodes(inventory.new, "/after", 3);
  const tree = await readTree(inventory.new);
  expect((await scene.destroy({ ...args, strategy: "snapshot" })).failed).toBe("");
  expect(await readTree(inventory.old)).toEqual(tree);
  expect(await readJavaExecutable("zk-old1")).toContain("/opt/java-8/");
});
