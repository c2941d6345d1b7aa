/**
 * Tests live migrations from a standalone server, and of container and TTL znodes, which a leader deletes by itself.
 */
import { createDirectDialler } from "../../../core/host/direct";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import type { Arguments } from "../../lab/arguments";
import { ZK_CLIENT_PORT, type HostSpec } from "../../lab/layout";
import { SessionWriter } from "../../lab/load/session-writer";
import { pollUntil } from "../../lab/wait";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { runWithFaultBetweenSteps } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { Scene } from "../direct/scene";
import { readTree, createZnodes } from "../direct/tree";

let scene: Scene;
afterEach(() => scene?.close());

const buildLiveArgs = (target: object = {}): Arguments =>
  scene.buildRawArgs((args) => {
    Object.assign(args, { strategy: "live", acceptForeignClients: true });
    Object.assign(args.target, { startsWithData: true, ...target });
  });

async function expectLiveMigrationAndSnapshotRollback(written: Arguments, why: string): Promise<void> {
  const { old, new: target } = scene.lab.inventory;
  const { refused, summary } = await runPreview(written);
  expect([refused, summary]).toEqual([
    "",
    expect.stringMatching(new RegExp(`a rollback is by snapshot.*${why}`)),
  ]);
  const args = await discoverMigrationArgs(written);
  await scene.installTarget(args.target);
  // Repeats the first address, because ZooKeeper's C client needs an odd number of addresses.
  const all = `${old},${target}`.split(",");
  const writer = await SessionWriter.start([...all, all[0]].join());
  expect((await scene.migrate(args)).failed).toBe("");
  expect(await writer.end()).toMatchObject({ missing: [], lost: "" });
  await createZnodes(target, "/after", 3);
  const tree = await readTree(target);
  expect((await scene.destroy(args)).failed).toBe("");
  expect(await readTree(old)).toEqual(tree);
}

test("a standalone server migrates live and rolls back by snapshot", async () => {
  scene = await Scene.openWithoutTarget({ scenario: "standalone", metrics: false });
  await expectLiveMigrationAndSnapshotRollback(buildLiveArgs(), "a single server");
});

const connectToServer = ({ address }: HostSpec) =>
  connectZooKeeper({ host: createDirectDialler(address), port: ZK_CLIENT_PORT });

test("container and TTL znodes that are created during replication are not deleted early by the target's leader", async () => {
  scene = await Scene.openWithoutTarget({ scenario: "zookeeper", sourceVersion: "3.6.4", metrics: false });
  await scene.restartSourceWithSettings({
    flags: "-Dznode.container.checkIntervalMs=20000",
    settings: ["extendedTypesEnabled=true"],
  });
  const written = buildLiveArgs();
  (written.target["jvm"] as { flags: string[] }).flags.push("-Dznode.container.checkIntervalMs=100");
  const args = await discoverMigrationArgs(written);
  await scene.installTarget(args.target);

  const createExpiringZnodes = async () => {
    const client = await connectToServer(scene.lab.oldEnsemble[0]!);
    await client.create("/brief", null, { mode: { ttlMs: 1 } });
    for (const path of ["/early", "/late"]) await client.create(path, null, { mode: "container" });
    await client.create("/late/child", null);
    await client.delete(await client.create("/early/child", null));
    await pollUntil("the old leader has deleted them", async () =>
      (await client.exists("/early")) ? "not yet" : undefined,
    );
    await client.close();
  };
  const { failed, output } = await runWithFaultBetweenSteps(
    (onStep) => scene.migrate(args, onStep),
    afterStep("zk.replicate"),
    createExpiringZnodes,
  );
  expect(failed).toBe("");
  expect(output.match(/restart, so that it (keeps|deletes)/g)).toHaveLength(6);

  const client = await connectToServer(scene.newEnsemble[0]!);
  await client.delete("/late/child");
  await client.create("/brief", null, { mode: { ttlMs: 1 } });
  await pollUntil(
    "the new leader deletes them",
    async () =>
      (await client.getChildren("/")).children.filter((name) => /brief|early|late/.test(name)).join() ||
      undefined,
  );
  await client.close();
});
