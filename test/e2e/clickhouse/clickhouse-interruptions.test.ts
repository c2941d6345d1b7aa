/**
 * With forwarding, the operator's process dies after the cutover, once in each kind of step of a repointing. The
 * consumer must keep serving without it, and a later `up` must finish. Each test continues from the state that the
 * previous test left.
 */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import type { Arguments } from "../../lab/arguments";
import { METRIKA_XML, queryConnectedZooKeeper } from "../../lab/clickhouse";
import { filterByRole } from "../../lab/layout";
import { Load, NEVER_PAUSED } from "../../lab/load/process";
import { pollUntil } from "../../lab/wait";
import { expectNoForwardingLeftovers } from "../clients/forwarded";
import { buildKafkaConsumer, KAFKA_CONFIG, readKafkaLog, startKafka, Witness } from "../clients/real-clients";
import { discoverMigrationArgs } from "../direct/discovered";
import { simulateCrashAtPoint } from "../direct/faults";
import { expectClickHouseReplicates } from "../direct/rows";
import { afterStep } from "../direct/run-points";
import { Scene } from "../direct/scene";

/** This version denies `cons` by default, and has the containers that Curator needs. */
const SOURCE_VERSION = "3.6.4";

let scene: Scene;

/** The step has taken effect, but the journal does not say so. */
async function runUpUntilOperatorDies(args: MigrationArgs, kind: string): Promise<void> {
  const { failed } = await scene.up(args, simulateCrashAtPoint(afterStep(kind, { phase: "repoint" })));
  expect(failed).toContain("dies here");
}

async function runUpToTheEnd(args: MigrationArgs): Promise<string> {
  const { failed, output } = await scene.up(args);
  expect(failed).toBe("");
  return output;
}

const getConnectString = (side: ActiveSide) => scene.lab.inventory[side === "target" ? "new" : "old"];

function buildClickHouseArgs(active: ActiveSide): MigrationArgs {
  return scene.buildArgs((input) => {
    input.consumers = input["lab consumers"] as Arguments["consumers"];
    input["active"] = active;
  });
}

/** Moves only the ensemble, and expects the replicas to reconnect through the old addresses. */
async function expectCutoverEndsClickHouseSessions(): Promise<void> {
  const { failed, output } = await scene.migrate(buildClickHouseArgs("target"));
  expect(failed).toBe("");
  expect(output).not.toMatch(/did not report|left to expire/);
  expect(Number(/(\d+) sessions ended/.exec(output)?.[1])).toBeGreaterThanOrEqual(
    scene.lab.clickhouse.length,
  );
  await expectClickHouseReplicates(scene.lab.clickhouse);
}

describe("ClickHouse 25.8", () => {
  let load: Load;
  beforeAll(async () => {
    scene = await Scene.open("clickhouse", { sourceVersion: SOURCE_VERSION });
    load = await Load.start(mkdtempSync(join(tmpdir(), "rolling-")), {
      ...NEVER_PAUSED,
      inserts: 3,
      selects: 3,
    });
  });
  afterAll(async () => {
    await load?.end();
    await scene?.close();
  });

  test("its old sessions end at the cutover", expectCutoverEndsClickHouseSessions);

  describe.each(["target", "source"] as const)("towards the %s", (side) => {
    test.each(["zk.checkFenced", "ck.edit", "ck.reconnect", "ck.verifyHealthy", "ck.canary"])(
      "keeps serving after the operator has died in %s",
      async (kind) => {
        await runUpUntilOperatorDies(buildClickHouseArgs(side), kind);
        await load.waitForWrites();
        await expectClickHouseReplicates(scene.lab.clickhouse);
      },
    );

    test("a later up finishes, and no statement has failed", async () => {
      await runUpToTheEnd(buildClickHouseArgs(side));
      for (const host of scene.lab.clickhouse)
        expect(getConnectString(side).split(",")).toContain(await queryConnectedZooKeeper(host));
      await load.waitForWrites();
      const { failures, slowestInsertMs, inserts } = load.getStatementStats();
      console.log(`${inserts.sent} inserts, the slowest in ${slowestInsertMs} ms`);
      expect(failures).toEqual([]);
      expect((await load.verify(scene.lab.inventory, getConnectString(side))).missing).toEqual([]);
    });
  });

  test("a repointing that was abandoned after one replica is rolled back", async () => {
    const readFiles = () =>
      scene.lab.clickhouse.map(({ name }) => String(scene.lab.host(name).readFile(METRIKA_XML)));
    const before = readFiles();
    await runUpUntilOperatorDies(buildClickHouseArgs("target"), "ck.verifyHealthy");
    expect(readFiles().map((text, index) => text === before[index])).toEqual([false, true]);
    expect((await scene.destroy(buildClickHouseArgs("target"))).failed).toBe("");
    await load.waitForWrites();
    expect([readFiles(), load.getStatementStats().failures]).toEqual([before, []]);
    await expectNoForwardingLeftovers(scene);
  });
});

describe("ClickHouse 18.16", () => {
  beforeAll(async () => {
    scene = await Scene.open("clickhouse", { sourceVersion: SOURCE_VERSION, clickhouseVersion: "18.16" });
  });
  afterAll(() => scene?.close());

  test("its old sessions end at the cutover", expectCutoverEndsClickHouseSessions);

  test.each(["target", "source"] as const)("is restarted one replica at a time for the %s", async (side) => {
    const output = await runUpToTheEnd(buildClickHouseArgs(side));
    expect(
      output
        .match(/ck\d +(restart|every replicated table writable)/g)
        ?.slice(0, 4)
        .map((line) => line.replace(/ +/, " ")),
    ).toEqual([
      "ck1 restart",
      "ck1 every replicated table writable",
      "ck2 restart",
      "ck2 every replicated table writable",
    ]);
    await expectClickHouseReplicates(scene.lab.clickhouse);
  });
});

describe("Kafka", () => {
  let producer: Witness;
  const buildKafkaArgs = (active: ActiveSide) =>
    discoverMigrationArgs(
      scene.buildRawArgs((input) => {
        const kafka = { ...buildKafkaConsumer(scene), unit: "kafka" };
        Object.assign(input, { active, consumers: { kafka } });
      }),
    );
  beforeAll(async () => {
    scene = await Scene.openWithoutTarget({
      scenario: "apps",
      sourceVersion: SOURCE_VERSION,
      systemd: true,
      metrics: false,
    });
    await startKafka(scene, scene.lab.inventory.old);
    producer = await Witness.startCuratorAndKafkaClient(scene, scene.lab.inventory.old);
    await scene.installTarget((await buildKafkaArgs("target")).target);
  }, 900_000);
  afterAll(() => {
    producer?.kill();
    return scene?.close();
  });

  async function expectKafkaServes(): Promise<void> {
    await producer.waitForInSyncReplicas();
    const countMessages = () => producer.sendCommand("read").then(({ done }) => done);
    const before = await countMessages();
    await pollUntil("more messages are acknowledged", async () =>
      (await countMessages()) > before ? undefined : `still ${before}`,
    );
  }

  describe.each(["target", "source"] as const)("towards the %s", (side) => {
    test.each(["zk.checkFenced", "kafka.edit", "kafka.restart", "kafka.verifyHealthy"])(
      "keeps serving after the operator has died in %s",
      async (kind) => {
        await runUpUntilOperatorDies(await buildKafkaArgs(side), kind);
        await expectKafkaServes();
      },
    );

    test("a later up finishes", async () => {
      await runUpToTheEnd(await buildKafkaArgs(side));
      for (const { name } of filterByRole(scene.lab.specs, "app")) {
        const config = String(scene.lab.host(name).readFile(KAFKA_CONFIG));
        expect(config).toContain(`zookeeper.connect=${getConnectString(side)}/kafka\n`);
        expect(readKafkaLog(scene, name)).not.toMatch(/Session expired|unclean shutdown/);
      }
      await expectKafkaServes();
    });
  });

  test("every acknowledged message can be read, and none has failed", () =>
    producer.expectNoFaults("end kafka"));
});
