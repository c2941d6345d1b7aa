/** How Kafka is recognised, and when the next broker may be restarted. The host is a fake. */
import { readBroker, whyUnhealthy } from "../../../core/consumers/kafka/cluster";
import { recognizeConsumer } from "../../../core/consumers/drivers";
import { FakeHost } from "../runtime";

test("a broker's id is in its file, or else in its data folder", async () => {
  const host = new FakeHost("kafka1");
  await host.writeFile(
    "/etc/k.properties",
    "zookeeper.connect=a:2181,b:2181/prod/kafka\nlog.dirs=/d1, /d2\n",
  );
  await expect(readBroker(host, "/etc/k.properties")).rejects.toThrow("kafka-broker-id-missing");
  await host.writeFile("/d1/meta.properties", "version=0\nbroker.id=1001\n");
  expect(await readBroker(host, "/etc/k.properties")).toEqual({ id: "1001", chroot: "/prod/kafka" });
});

test.each([
  [{}, undefined],
  [{ brokers: ["2"] }, "no broker 1 among those that are registered"],
  [{ controller: undefined }, "no controller"],
  [{ underReplicated: ["orders-3", "orders-4"] }, "2 under-replicated partitions, for example orders-3"],
])("a cluster with %j", (change, why) => {
  const cluster = { brokers: ["1", "2"], controller: "2", underReplicated: [], ...change };
  expect(whyUnhealthy({ id: "1", chroot: "" }, cluster)).toBe(why);
});

test("init finds the file of a broker, unless its command line overrides the connect string", async () => {
  const host = Object.assign(new FakeHost("kafka1"), {
    run: async () => ({ code: 0, stdout: "/opt/kafka\n", stderr: "" }),
  });
  const args = ["java", "-cp", "libs/*", "kafka.Kafka", "config/server.properties"];
  const program = { pid: 7, name: "kafka.Kafka", user: "kafka", args, listens: [9092], connections: [] };
  expect(await recognizeConsumer(program, host)).toMatchObject({
    args: { kind: "kafka", configPath: "/opt/kafka/config/server.properties", runAs: "kafka" },
    questions: { restart: expect.any(String), stop: expect.any(String) },
  });
  expect(
    await recognizeConsumer({ ...program, args: [...args, "--override", "zookeeper.connect=x"] }, host),
  ).toBeUndefined();
});
