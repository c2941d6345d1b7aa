/** Tests moves with Java 8 on all hosts, as in CDH. */
import { must } from "../lab/shell";
import { checkout } from "../lab/layout";
import { untilQuorum } from "../lab/old-zookeeper";
import { discover, preview } from "./direct/discovered";
import { OLD_SERVER, Scene } from "./direct/scene";
import { readTree, write } from "./direct/tree";

/** Installs Java 8 from the directory $1 on this machine, and removes the lab's JVM flags, which need Java 17. */
const INSTALL = `set -e
mkdir /opt/java-8; mount --bind "$1" /opt/java-8; ln -s /opt/java-8/bin/java /usr/local/bin/java
sed -i /JAVA_TOOL_OPTIONS/d /root/.bashrc`;

let scene: Scene;
beforeAll(async () => {
  const home =
    (await must([process.execPath, `${checkout()}/scripts/java-8.mjs`])).trim().split("\n").at(-1) ?? "";
  scene = await Scene.bare({ scenario: "zookeeper", systemd: true });
  await Promise.all(scene.lab.specs.map(({ name }) => scene.on(name, INSTALL, home)));
  const restart = `${OLD_SERVER} stop; sed -i /JVMFLAGS/d /opt/zookeeper-3.4.14/conf/java.env; ${OLD_SERVER} start`;
  await Promise.all(scene.lab.oldEnsemble.map(({ name }) => scene.on(name, restart)));
  await untilQuorum(scene.lab.oldEnsemble);
}, 900_000);
afterAll(() => scene?.close());

test("a live migration and a rollback by snapshot work on Java 8", async () => {
  const { inventory } = scene.lab;
  const written = scene.arguments((args) => {
    Object.assign(args.target, { jvm: { initialHeap: "64m", maxHeap: "256m" }, startsWithData: true });
    args["strategy"] = "live";
  });
  const running = (name: string) => scene.on(name, 'readlink "/proc/$(pgrep -x java)/exe"');
  expect((await preview(written)).refused).toBe("");
  const args = await discover(written);
  await scene.install(args.target);
  expect((await scene.forward(args)).failed).toBe("");
  expect(await running("zk-new1")).toContain("/opt/java-8/");
  await write(inventory.new, "/after", 3);
  const tree = await readTree(inventory.new);
  expect((await scene.destroy({ ...args, strategy: "snapshot" })).failed).toBe("");
  expect(await readTree(inventory.old)).toEqual(tree);
  expect(await running("zk-old1")).toContain("/opt/java-8/");
});
