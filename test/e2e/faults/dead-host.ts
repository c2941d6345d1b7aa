/**
 * Faults in which a host dies permanently. The error must say how to proceed, and that advice must keep every znode.
 */
import { previewMigration } from "../../../core/operations/migration/preview";
import { blockSsh, unblockSsh } from "../../chaos/outage";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { simulateCrashAtPoint, withCommandTimeout } from "../direct/faults";
import { afterStep, ARMED, LAST_WRITES, type RunPoint } from "../direct/run-points";
import { TARGET_SERVER_SCRIPT } from "../direct/scene";
import { type FaultScene, type FaultScenarios } from "./scene";

export const DEAD_HOST_MIGRATION_FAULTS: FaultScenarios = {
  async "if a source server dies during the fence, the move is undone without it and needs no further clean-up"(
    scene,
  ) {
    const leader = await scene.findSourceLeader();
    const name = leader === "zk-old1" ? "zk-old2" : "zk-old1";
    // A majority of the target fails too, because the move would otherwise succeed without the source server. Their
    // hosts stay up, or the run would lose its lock and could undo nothing.
    const broken = ["zk-new2", "zk-new3"];
    const runOnBroken = (script: string) =>
      Promise.all(broken.map((host) => scene.runOnHost(host, script, TARGET_SERVER_SCRIPT)));
    const result = await scene.moveWithFaultBetweenSteps("target", ARMED, () =>
      Promise.all([
        scene.cutPower([name]),
        runOnBroken(`sed -i.good '2i [ "$1" = start ] && exit 1' "$1"; pkill -9 java || true`),
      ]),
    );
    await runOnBroken('mv "$1.good" "$1"');
    expect(result.failed).toMatch(/zk-new[23]/);
    expect(result.failed).toContain("the source serves again");
    expect(result.output).toContain(`${name}  could not thaw or start; continuing without it`);
    await scene.expectMoveSucceeds("source");
    await scene.lab.host(name).start();
    // The server was never pinned, so it starts at boot.
    await waitForLabQuorum(scene.lab.oldEnsemble);
  },
};

export const DEAD_HOST_ROLLBACK_FAULTS: FaultScenarios = {
  async "if the leader dies before the fence, the rollback is planned again without it"(scene) {
    const name = await scene.findTargetLeader();
    const result = await scene.moveWithFaultBetweenSteps("source", afterStep("zk.backUpData"), () =>
      scene.lab.host(name).kill(),
    );
    expect(result.failed).toContain(name);
    expect(result.failed).toContain("the target still serves");
    await scene.expectMoveSucceeds("source");
  },

  async "if a follower dies during the fence, the rollback succeeds without it"(scene) {
    const [follower] = await scene.findTargetFollowers();
    await expectRecoveryFromHostDeathDuringFence(scene, follower, scene.points.beforeFence);
  },

  async "if the leader dies during the fence, the rollback succeeds without it"(scene) {
    await expectRecoveryFromHostDeathDuringFence(scene, await scene.findTargetLeader(), ARMED);
  },

  async "if two of three servers die during the fence, the rollback uses the third once data loss is accepted"(
    scene,
  ) {
    const dead = await scene.findTargetFollowers();
    const result = await scene.moveWithFaultBetweenSteps("source", scene.points.beforeFence, () =>
      scene.cutPower(dead),
    );
    expect(result.failed).toMatch(/Bring the hosts? back/);
    const refused = await withCommandTimeout(scene.moveBack());
    expect(await withCommandTimeout(scene.rollBackAcceptingLoss(refused))).toMatchObject({ failed: "" });
    await scene.expectSideHasAllZnodes("source");
  },

  async "if a follower misses the commit and returns, its leftovers do not fail the next preview"(scene) {
    const [name] = await scene.findTargetFollowers();
    const host = scene.lab.host(name);
    const result = await scene.moveWithFaultBetweenSteps("source", LAST_WRITES, () => blockSsh(host));
    await unblockSsh(host);
    expect(result).toMatchObject({ failed: "" });
    const preview = await previewMigration(scene.buildArgs(), { log: () => undefined });
    expect(preview).not.toHaveProperty("problems");
    expect(JSON.stringify(preview)).toContain(`complete the steps deferred on ${name}`);
    await scene.expectMoveSucceeds("source");
  },

  async "if the donor dies after the copy, the next rollback succeeds without it"(scene) {
    const leader = await scene.findTargetLeader();
    await crashAfterRollbackCopy(scene);
    await scene.lab.host(leader).kill();
    await scene.expectMoveSucceeds("source");
  },

  async "if the whole target dies after the copy, the copy is kept and the rollback finishes once data loss is accepted"(
    scene,
  ) {
    await crashAfterRollbackCopy(scene);
    await scene.cutPower(scene.newEnsemble.map(({ name }) => name));
    const refused = await withCommandTimeout(scene.moveBack());
    expect(await withCommandTimeout(scene.rollBackAcceptingLoss(refused))).toMatchObject({ failed: "" });
    await scene.expectSideHasAllZnodes("source");
  },
};

async function expectRecoveryFromHostDeathDuringFence(
  scene: FaultScene,
  name: string,
  point: RunPoint,
): Promise<void> {
  const result = await scene.moveWithFaultBetweenSteps("source", point, () => scene.lab.host(name).kill());
  // Only a move by snapshot depends on one particular server, its donor.
  if (result.failed !== "")
    expect(result.failed).toMatch(new RegExp(`${name}.*the target still serves`, "s"));
  await scene.expectMoveSucceeds("source");
}

/** Runs a rollback until all data is on the source, and then simulates a crash of the operator's process. */
async function crashAfterRollbackCopy(scene: FaultScene): Promise<void> {
  const crash = simulateCrashAtPoint(LAST_WRITES);
  expect((await withCommandTimeout(scene.moveBack(scene.buildArgs(), crash))).failed).toContain("dies here");
}
