/** A server runs with what ZooKeeper reads from its files, not with their text. */
import { readRunningConfig } from "../../../core/zookeeper/running-config";
import { FakeHost } from "../runtime";

function started(config: string, files: Readonly<Record<string, string>>) {
  const host = new FakeHost("zk1");
  for (const [path, text] of Object.entries(files)) host.files.set(path, Buffer.from(text));
  return readRunningConfig(host, { pid: 7, args: ["java", "QuorumPeerMain", config] });
}

test("blanks behind a value are none of it", async () => {
  const { path, entries } = await started("/etc/zoo.cfg", {
    "/etc/zoo.cfg": "dataDir=/data \nserver.1 = a:1:2\t\n",
  });
  expect(path).toBe("/etc/zoo.cfg");
  expect(Object.fromEntries(entries)).toEqual({ dataDir: "/data", "server.1": "a:1:2" });
});

test("members that stand in a file of their own, at a path that begins where the server was started", async () => {
  const { entries } = await started("conf/zoo.cfg", {
    "/proc/7/cwd/conf/zoo.cfg": "dataDir=/data\ndynamicConfigFile=/conf/zoo.cfg.dynamic.100\n",
    "/conf/zoo.cfg.dynamic.100": "server.4=zk-new1:2888:3888:participant;2181\n",
  });
  expect(entries.get("server.4")).toBe("zk-new1:2888:3888:participant;2181");
  expect(entries.get("dataDir")).toBe("/data");
});

test("no server, no configuration", async () => {
  expect((await readRunningConfig(new FakeHost("zk1"), undefined)).entries.size).toBe(0);
});

test("the file may have any name, and a path that leaves the folder in which the server was started", async () => {
  const { entries } = await started("../zookeeper.properties", {
    "/proc/7/cwd/../zookeeper.properties": "dataDir=/data\n",
  });
  expect(entries.get("dataDir")).toBe("/data");
});

test("a server that was started with a port and a folder instead of a file", async () => {
  const host = new FakeHost("zk1");
  host.answer = () => "/srv/zk\n";
  const args = ["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "2181", "./data", "2000"];
  const { entries } = await readRunningConfig(host, { pid: 7, args });
  expect(Object.fromEntries(entries)).toEqual({ clientPort: "2181", dataDir: "/srv/zk/data" });
});

test.each<[string, Record<string, string>]>([
  ["is gone", {}],
  ["is empty", { "/zoo.cfg": "" }],
  ["cannot be parsed", { "/zoo.cfg": "dataDir=/data\\uXY" }],
  ["names a dynamic file that is gone", { "/zoo.cfg": "dataDir=/data\ndynamicConfigFile=/zoo.cfg.dynamic" }],
])("a file that %s is unreadable, not empty", async (_, files) => {
  expect((await started("/zoo.cfg", files)).unreadable).toContain("/zoo.cfg");
});
