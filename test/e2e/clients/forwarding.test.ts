/**
 * Tests clients that know only the source's addresses and are never reconfigured: kazoo (also on a source host),
 * Curator, and two Kafka brokers. Each test continues from the state that the previous test left.
 */
import { observeStatus } from "../../../core/operations/migration/status";
import { discoverFinalized } from "../../../core/migration/session/finalized";
import type { MigrationArgs } from "../../../core/migration/state/args";
import type { Arguments } from "../../lab/arguments";
import { BRIDGE_ADDRESS, filterByRole } from "../../lab/layout";
import { queryServerMode } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { expectNoForwardingLeftovers, listForwardedClients } from "../clients/forwarded";
import { buildKafkaConsumer, KAFKA_CONFIG, readKafkaLog, startKafka, Witness } from "../clients/real-clients";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { Scene } from "../direct/scene";
import { withZooKeeperSession } from "../direct/tree";
import { registerWrongArgumentTests } from "../direct/wrong-claims";

let scene: Scene;
let java: Witness;
let kazoos: Witness[] = [];
beforeAll(async () => {
  // Uses 3.6.4 to cover a source that, by default, does not list its clients through the four-letter word `cons`.
  scene = await Scene.openWithoutTarget({
    scenario: "apps",
    sourceVersion: "3.6.4",
    systemd: true,
    metrics: false,
  });
  const { old } = scene.lab.inventory;
  await startKafka(scene, old);
  java = await Witness.startCuratorAndKafkaClient(scene, old);
  kazoos = await Promise.all([
    Witness.startKazoo(scene, old),
    Witness.startKazoo(scene, "127.0.0.1:2181", "zk-old2"),
  ]);
}, 900_000);
afterAll(() => {
  for (const witness of [java, ...kazoos]) witness?.kill();
  return scene?.close();
});

const listBrokers = () => filterByRole(scene.lab.specs, "app");

function buildForwardingArgs(more: object = {}): Arguments {
  return scene.buildRawArgs((args) => Object.assign(args, more));
}

function buildArgsWithKafka(more: object = {}): Arguments {
  return buildForwardingArgs({ consumers: { kafka: buildKafkaConsumer(scene) }, ...more });
}

async function discoverAndUp(wanted: Arguments): Promise<{ args: MigrationArgs; output: string }> {
  const args = await discoverMigrationArgs(wanted);
  await scene.installTarget(args.target);
  const { failed, output } = await scene.up(args);
  expect(failed).toBe("");
  return { args, output };
}

describe("wrong arguments", () => registerWrongArgumentTests(buildArgsWithKafka, { areOfKafka: true }));

test("after up, status lists every forwarded client by address and session", async () => {
  const { args } = await discoverAndUp(buildForwardingArgs());
  const addresses = [BRIDGE_ADDRESS, "127.0.0.1", ...listBrokers().map(({ address }) => address)];
  await pollUntil("all six sessions are listed", async () => {
    const clients = (await listForwardedClients(args)).filter(({ session }) => session);
    return clients.length === 6 &&
      addresses.every((expectedAddress) => clients.some(({ address }) => address === expectedAddress))
      ? undefined
      : JSON.stringify(clients);
  });
});

test("an old host that reboots forwards again, and its server stays down", async () => {
  const host = scene.lab.host("zk-old1");
  await host.kill();
  await host.start();
  await pollUntil("its address answers", async () =>
    /leader|follower/.test(await queryServerMode(host.spec)) ? undefined : "not yet",
  );
  await pollUntil(
    "its server has exited",
    async () => (await scene.runOnHost("zk-old1", "pgrep -x java || true")) || undefined,
  );
});

test("finalized is refused while the brokers come through the old addresses", async () => {
  const { refused } = await runPreview(buildForwardingArgs({ finalized: true }));
  for (const { address } of listBrokers())
    expect(refused).toMatch(new RegExp(`${address} .*\\[old-addresses-in-use]`));
});

async function expectUpRepointsKafka(active: "target" | "source"): Promise<void> {
  const controller = await withZooKeeperSession(scene.lab.inventory.old, async (session) =>
    /"brokerid":(\d)/.exec(String((await session.get("/kafka/controller")).data)),
  );
  const { output } = await discoverAndUp(buildArgsWithKafka({ active }));
  expect(output.match(/app\d(?= +restart \()/g)).toEqual([
    `app${3 - Number(controller?.[1])}`,
    `app${controller?.[1]}`,
  ]);
  expect(output).not.toContain("systemctl stop kafka");
  const servers = scene.lab.inventory[active === "target" ? "new" : "old"];
  for (const { name } of listBrokers()) {
    expect(String(scene.lab.host(name).readFile(KAFKA_CONFIG))).toContain(
      `zookeeper.connect=${servers}/kafka\n`,
    );
    expect(readKafkaLog(scene, name)).not.toContain("Proceeding to do an unclean shutdown");
  }
  await java.waitForInSyncReplicas();
}

test("Kafka is repointed one broker at a time, the controller last", () => expectUpRepointsKafka("target"));

test("a rollback repoints Kafka in the same order, and every other client still has its first session", async () => {
  await expectUpRepointsKafka("source");
  for (const kazoo of kazoos) await kazoo.expectNoFaults("end kazoo");
  await java.expectNoFaults("end curator");
  for (const { name } of listBrokers()) expect(readKafkaLog(scene, name)).not.toContain("Session expired");
});

test("another migration repoints Kafka in the same order, and no message is lost", async () => {
  await expectUpRepointsKafka("target");
  await java.expectNoFaults("end kafka");
});

test("finalized removes the forwarding, although the brokers have used it until their repointing", async () => {
  const { args } = await discoverAndUp(buildArgsWithKafka({ finalized: true }));
  await expectNoForwardingLeftovers(scene);
  expect(await observeStatus(await discoverFinalized(args))).toMatchObject({ level: "ok", finalized: true });
});
