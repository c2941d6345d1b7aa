/**
 * Rolls back while the new ensemble is broken. Every acknowledged write that is still on a disk comes back. If we cannot
 * tell whether that is everything, nothing moves until the user accepts the loss. The message says exactly what would
 * be lost.
 */
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import type { FaultScene, Faults } from "./scene";

export const BROKEN_TARGET: Faults = {
  async "the leader's disk emptied under it: the files come from another server"(scene) {
    const leader = await scene.newLeader();
    await scene.on(leader, `rm -rf ${ZK_DATA_DIR}/version-2/* ${ZK_DATA_LOG_DIR}/version-2/*`);
    await scene.thenAgain("source");
  },

  async "two power cuts: refused with what could be lost, and complete once one of them is back"(scene) {
    const [alive, dead] = await scene.newFollowers();
    await scene.cutPower([dead, await scene.newLeader()]);
    const refused = await scene.back();
    expect(refused.failed).toMatch(new RegExp(`1 usable disk of 3 \\(${alive}, last zxid 0x[0-9a-f]+\\)`));
    expect(refused.failed).toContain("at least 2: acknowledged writes may be on the others alone");
    expect(refused.failed).toMatch(
      /acceptDataLoss: true to roll back with \S+: every write acknowledged after zxid 0x[0-9a-f]+ would be lost/,
    );
    await scene.lab.host(dead).start();
    await scene.thenAgain("source");
  },

  async "the newest log torn on two of three disks: the third has it all"(scene) {
    const [follower] = await scene.newFollowers();
    const torn = [follower, await scene.newLeader()];
    await killServers(scene);
    for (const name of torn) await tearNewestLog(scene, name);
    await scene.thenAgain("source");
  },

  async "only a torn log is left: accepted, everything before the tear comes back"(scene) {
    const [alive, follower] = await scene.newFollowers();
    const dead = [follower, await scene.newLeader()];
    await killServers(scene);
    await tearNewestLog(scene, alive);
    await scene.cutPower(dead);
    expect((await scene.back()).failed).toContain(`1 usable disk of 3 (${alive}`);
    expect((await scene.backAcceptingLoss()).failed).toBe("");
    const lost = await scene.takeLosses();
    expect(lost.length).toBeGreaterThan(0);
    expect(lost).toEqual(scene.writtenOnTarget.slice(-lost.length).sort());
  },

  async "nothing of the target is left: the source goes on with its own files, once that is accepted"(scene) {
    await scene.cutPower(scene.newEnsemble.map(({ name }) => name));
    const refused = await scene.back();
    expect(refused.failed).toContain("target: found no server with a complete set of data files");
    expect(refused.failed).toMatch(
      /every write acknowledged since the move \(zxid 0x[0-9a-f]+, begun .+\) is lost/,
    );
    expect((await scene.backAcceptingLoss()).failed).toBe("");
    expect(await scene.takeLosses()).toEqual([...scene.writtenOnTarget].sort());
  },
};

/** Kills all new servers at once. Their disks and hosts stay intact. */
async function killServers(scene: FaultScene): Promise<void> {
  const kill = "pkill -9 java; while pgrep java; do sleep 0.05; done";
  await Promise.all(scene.newEnsemble.map(({ name }) => scene.on(name, kill)));
}

/** Cuts into the last records of the newest log. The zeros behind these records are preallocated space. */
async function tearNewestLog(scene: FaultScene, host: string): Promise<void> {
  const tear =
    'my $log = $ARGV[0]; open my $in, "<:raw", $log or die; local $/; my $text = <$in>; $text =~ s/\\0+\\z//; ' +
    "truncate($log, length($text) - 200) or die";
  await scene.on(host, `perl -e '${tear}' "$(ls -t ${ZK_DATA_LOG_DIR}/version-2/log.* | head -n 1)"`);
}
