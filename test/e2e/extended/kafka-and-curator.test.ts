/** Curator's recipes and two Kafka brokers that know both ensembles, through a live move and a live rollback. */
import { pollUntil } from "../../lab/wait";
import { restartBroker, startKafka, Witness } from "../clients/real-clients";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { runWithFaultBetweenSteps } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { Scene } from "../direct/scene";
import { withZooKeeperSession } from "../direct/tree";

let scene: Scene;
let witness: Witness;
beforeAll(async () => {
  const sourceSettings = ["4lw.commands.whitelist=*"];
  scene = await Scene.openWithoutTarget({
    scenario: "apps",
    sourceVersion: "3.6.4",
    sourceSettings,
    systemd: true,
    metrics: false,
  });
  await scene.restartSourceWithSettings({ flags: "-Dznode.container.checkIntervalMs=1000" });
  const both = `${scene.lab.inventory.old},${scene.lab.inventory.new}`;
  await startKafka(scene, both);
  witness = await Witness.startCuratorAndKafkaClient(scene, both);
}, 900_000);
afterAll(() => {
  witness?.kill();
  return scene?.close();
});

const buildRawArgs = () =>
  scene.buildRawArgs((args) => {
    // The clients must find the other ensemble by themselves. forwarding.test.ts covers the same clients when forwarded.
    Object.assign(args, { strategy: "live", forwardClientPort: false, acceptForeignClients: true });
    args.target["startsWithData"] = true;
  });

/** Restarts each broker, and expects the partition leaders to take it back into their in-sync replicas. */
async function expectBrokersResyncAfterRestart(): Promise<void> {
  for (const name of ["app1", "app2"]) {
    await witness.waitForInSyncReplicas();
    await restartBroker(scene, name);
  }
  await witness.waitForInSyncReplicas();
}

/** Waits until the leader deletes an empty container znode. The witness keeps recreating the same 50 containers. */
function expectEmptyContainerZnodeDeleted(side: "old" | "new"): Promise<void> {
  return withZooKeeperSession(scene.lab.inventory[side], async (session) => {
    const before = await session.children("/curator/once").catch((): string[] => []);
    await pollUntil("an empty container is deleted", async () => {
      const now = await session.children("/curator/once").catch((): string[] => []);
      before.push(...now);
      return before.some((name) => !now.includes(name)) ? undefined : `${now.length} are there`;
    });
  });
}

test.each(["target", "source"] as const)(
  "a move to the %s succeeds while a broker is restarted",
  async (active) => {
    const wanted = { ...buildRawArgs(), active };
    if (active === "target") expect((await runPreview(wanted)).refused).toBe("");
    const args = await discoverMigrationArgs(wanted);
    if (active === "target") await scene.installTarget(args.target);
    const { failed, output } = await runWithFaultBetweenSteps(
      (onStep) => scene.up(args, onStep),
      afterStep("zk.replicate"),
      () => restartBroker(scene, "app2"),
    );
    expect(failed).toBe("");
    expect(output.match(/its Kafka broker registered during the move/g)).toHaveLength(1);
    await expectEmptyContainerZnodeDeleted(active === "target" ? "new" : "old");
    await expectBrokersResyncAfterRestart();
  },
);

test("nothing that was acknowledged is lost, and no lock had two holders", async () => {
  await witness.expectNoFaults("end curator");
  await witness.expectNoFaults("end kafka");
});
