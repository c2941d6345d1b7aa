/**
 * Rollbacks from a broken target. Every acknowledged write that is still on a disk must be recovered. If some writes
 * may be missing, the rollback is refused until the user accepts the loss, and the message says what would be lost.
 */
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import type { FaultScene, FaultScenarios } from "./scene";

export const BROKEN_TARGET_FAULTS: FaultScenarios = {
  async "the rollback copies from another server if the leader's data is deleted"(scene) {
    const leader = await scene.findTargetLeader();
    await scene.runOnHost(leader, `rm -rf ${ZK_DATA_DIR}/version-2/* ${ZK_DATA_LOG_DIR}/version-2/*`);
    await scene.expectMoveSucceeds("source");
  },

  async "after two power cuts the rollback is refused with the possible loss, and succeeds once one host is back"(
    scene,
  ) {
    const [alive, dead] = await scene.findTargetFollowers();
    await scene.cutPower([dead, await scene.findTargetLeader()]);
    const refused = await scene.moveBack();
    expect(refused.failed).toMatch(new RegExp(`1 usable disk of 3 \\(${alive}, last zxid 0x[0-9a-f]+\\)`));
    expect(refused.failed).toContain("at least 2: acknowledged writes may exist only on the other disks");
    expect(refused.failed).toMatch(
      /continue from zxid 0x[0-9a-f]+ of \S+: every write acknowledged after it would be lost/,
    );
    await scene.lab.host(dead).start();
    await scene.expectMoveSucceeds("source");
  },

  async "the rollback loses nothing if the newest log is torn on two of three disks"(scene) {
    const [follower] = await scene.findTargetFollowers();
    const torn = [follower, await scene.findTargetLeader()];
    await killTargetServers(scene);
    for (const name of torn) await truncateNewestTxnLog(scene, name);
    await scene.expectMoveSucceeds("source");
  },

  async "with only a torn log left and the loss accepted, all writes before the tear are recovered"(scene) {
    const [alive, follower] = await scene.findTargetFollowers();
    const dead = [follower, await scene.findTargetLeader()];
    await killTargetServers(scene);
    await truncateNewestTxnLog(scene, alive);
    await scene.cutPower(dead);
    const refused = await scene.moveBack();
    expect(refused.failed).toContain(`1 usable disk of 3 (${alive}`);
    expect((await scene.rollBackAcceptingLoss(refused)).failed).toBe("");
    const lost = await scene.collectLostPaths();
    expect(lost.length).toBeGreaterThan(0);
    expect(lost).toEqual(scene.writtenOnTarget.slice(-lost.length).sort());
  },

  async "if nothing of the target is left and the loss is accepted, the source serves from its own files"(
    scene,
  ) {
    await scene.cutPower(scene.newEnsemble.map(({ name }) => name));
    const refused = await scene.moveBack();
    expect(refused.failed).toContain("target: no server has a complete set of data files");
    expect(refused.failed).toMatch(
      /Every write acknowledged since the move \(zxid 0x[0-9a-f]+, begun .+\) would be lost/,
    );
    expect((await scene.rollBackAcceptingLoss(refused)).failed).toBe("");
    expect(await scene.collectLostPaths()).toEqual([...scene.writtenOnTarget].sort());
  },
};

/** Kills all target servers at once, leaving their hosts and disks intact. */
async function killTargetServers(scene: FaultScene): Promise<void> {
  const kill = "pkill -9 java; while pgrep java; do sleep 0.05; done";
  await Promise.all(scene.newEnsemble.map(({ name }) => scene.runOnHost(name, kill)));
}

/** Truncates the newest transaction log within its last records, ignoring the preallocated zeros that follow them. */
async function truncateNewestTxnLog(scene: FaultScene, host: string): Promise<void> {
  const tear =
    'my $log = $ARGV[0]; open my $in, "<:raw", $log or die; local $/; my $text = <$in>; $text =~ s/\\0+\\z//; ' +
    "truncate($log, length($text) - 200) or die";
  await scene.runOnHost(host, `perl -e '${tear}' "$(ls -t ${ZK_DATA_LOG_DIR}/version-2/log.* | head -n 1)"`);
}
