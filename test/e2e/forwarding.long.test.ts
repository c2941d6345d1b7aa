/**
 * Tests clients that know only the source's addresses and are never reconfigured: kazoo (also on a source host),
 * Curator, and two Kafka brokers. Each test continues from the state that the previous test left.
 */
import type { MigrationArgs } from "../../core/migration/state/args";
import type { Arguments } from "../lab/arguments";
import { BRIDGE_ADDRESS, withRole } from "../lab/layout";
import { modeOf } from "../lab/old-zookeeper";
import { until } from "../lab/wait";
import { expectNoTraces, forwardedNow } from "./clients/forwarded";
import { KAFKA_CONFIG, kafkaLog, startKafka, Witness } from "./clients/real-clients";
import { discover, preview } from "./direct/discovered";
import { Scene } from "./direct/scene";
import { withZooKeeper } from "./direct/tree";
import { testWrongClaims } from "./direct/wrong-claims";

let scene: Scene;
let java: Witness;
let kazoos: Witness[] = [];
beforeAll(async () => {
  // ZooKeeper 3.6.4 does not answer the four-letter word `cons` by default.
  scene = await Scene.bare({ scenario: "apps", sourceVersion: "3.6.4", systemd: true, metrics: false });
  const { old } = scene.lab.inventory;
  await startKafka(scene, old);
  java = await Witness.java(scene, old);
  kazoos = await Promise.all([Witness.kazoo(scene, old), Witness.kazoo(scene, "127.0.0.1:2181", "zk-old2")]);
}, 900_000);
afterAll(() => {
  for (const witness of [java, ...kazoos]) witness?.kill();
  return scene?.close();
});

const brokers = () => withRole(scene.lab.specs, "app");

function written(more: object = {}): Arguments {
  return scene.arguments((args) => Object.assign(args, { forwardClientPort: true }, more));
}

function withKafka(more: object = {}): Arguments {
  const { connection } = written().source.hosts["zk-old1"]!;
  const hosts = brokers().map(({ name, address: host }) => {
    const { hostKey } = scene.lab.inventory.hosts[name]!;
    return [name, { connection: { ...connection, host, hostKey } }] as const;
  });
  const kafka = {
    kind: "kafka",
    hosts: Object.fromEntries(hosts),
    configPath: KAFKA_CONFIG,
    restart: "systemctl restart kafka",
    stop: "systemctl stop kafka",
  };
  return written({ consumers: { kafka }, ...more });
}

async function up(wanted: Arguments): Promise<{ args: MigrationArgs; said: string }> {
  expect((await preview(wanted)).refused).toBe("");
  const args = await discover(wanted);
  await scene.install(args.target);
  const { failed, said } = await scene.up(args);
  expect(failed).toBe("");
  return { args, said };
}

test("the refusal of unknown clients suggests forwarding first, and the forwarding trial leaves no rules", async () => {
  expect((await preview(written({ forwardClientPort: false }))).refused).toMatch(
    /will be stopped\. Set forwardClientPort: true/,
  );
  expect((await preview(withKafka())).refused).toBe("");
  await expectNoTraces(scene);
});

describe("wrong arguments", () => testWrongClaims(withKafka, { areOfKafka: true }));

test("after up, status lists every forwarded client by address and session", async () => {
  const { args } = await up(written());
  const addresses = [BRIDGE_ADDRESS, "127.0.0.1", ...brokers().map(({ address }) => address)];
  await until("all six sessions are listed", async () => {
    const clients = (await forwardedNow(args)).filter(({ session }) => session);
    return clients.length === 6 && addresses.every((one) => clients.some(({ address }) => address === one))
      ? undefined
      : JSON.stringify(clients);
  });
});

test("an old host that reboots forwards again, and its server stays down", async () => {
  const host = scene.lab.host("zk-old1");
  await host.kill();
  await host.start();
  await until("its address answers", async () =>
    /leader|follower/.test(await modeOf(host.spec)) ? undefined : "not yet",
  );
  await until(
    "its server has exited",
    async () => (await scene.on("zk-old1", "pgrep -x java || true")) || undefined,
  );
});

test("a rollback leaves no rule behind", async () => {
  await up(written({ active: "source" }));
  await expectNoTraces(scene);
});

test("after a second migration, every client still has its first session", async () => {
  await up(written());
  for (const kazoo of kazoos) await kazoo.expectWell("end kazoo");
  await java.expectWell("end curator");
  for (const { name } of brokers()) expect(kafkaLog(scene, name)).not.toContain("Session expired");
});

test("finalized is refused while the brokers come through the old addresses", async () => {
  const { refused } = await preview(written({ finalized: true }));
  for (const { address } of brokers())
    expect(refused).toMatch(new RegExp(`found ${address} through .*old-addresses-in-use`));
  expect((await scene.up(await discover(written({ finalized: true })))).failed).toContain(
    "old-addresses-in-use",
  );
});

async function expectRepointed(active: "target" | "source"): Promise<void> {
  const controller = await withZooKeeper(scene.lab.inventory.old, async (session) =>
    /"brokerid":(\d)/.exec(String((await session.get("/kafka/controller")).data)),
  );
  const { said } = await up(withKafka({ active }));
  expect(said.match(/app\d(?= +restart \()/g)).toEqual([
    `app${3 - Number(controller?.[1])}`,
    `app${controller?.[1]}`,
  ]);
  expect(said).not.toContain("systemctl stop kafka");
  const servers = scene.lab.inventory[active === "target" ? "new" : "old"];
  for (const { name } of brokers()) {
    expect(String(scene.lab.host(name).peek(KAFKA_CONFIG))).toContain(`zookeeper.connect=${servers}/kafka\n`);
    expect(kafkaLog(scene, name)).not.toContain("Proceeding to do an unclean shutdown");
  }
  await java.untilInSync();
}

test("Kafka is repointed one broker at a time, the controller last", () => expectRepointed("target"));

test("a rollback repoints Kafka in the same order, while the target hosts forward", async () => {
  await expectRepointed("source");
  await expectNoTraces(scene);
});

test("another migration repoints Kafka in the same order, and no message is lost", async () => {
  await expectRepointed("target");
  await java.expectWell("end kafka");
});

test("finalized removes the forwarding once no client uses it", async () => {
  const args = await discover(withKafka());
  await until(
    "nobody comes",
    async () => ((await forwardedNow(args)).length > 0 ? "somebody does" : undefined),
    90_000,
  );
  expect((await preview(withKafka({ finalized: true }))).summary).toContain(
    "came through the old addresses in the last week",
  );
  await up(withKafka({ finalized: true }));
  await expectNoTraces(scene);
});
