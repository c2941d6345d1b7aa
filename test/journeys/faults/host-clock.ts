/**
 * Sets the clocks of single hosts. All hosts of the lab share this machine's kernel, and so its clock. Therefore a
 * host's ZooKeeper, and whatever the operator starts there, get the time from libfaketime. The monotonic clock and the
 * times of files do not change, as when a real clock is set.
 */
import { untilQuorum } from "../../../lab/old-zookeeper";
import type { Scene } from "../direct/scene";

const OFFSET = "/etc/clock-offset";
const ENVIRONMENT = [
  "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1",
  `FAKETIME_TIMESTAMP_FILE=${OFFSET}`,
  "FAKETIME_NO_CACHE=1",
  "FAKETIME_DONT_FAKE_MONOTONIC=1",
  // Otherwise libfaketime treats Java's waits on the monotonic clock as waits on the wall clock. They end at once, or
  // never.
  "FAKETIME_FORCE_MONOTONIC_FIX=0",
  "NO_FAKE_STAT=1",
];

/** Restarts the hosts. A new ZooKeeper server uses its host's clock from its next start on. */
export async function giveClocks(scene: Scene, hosts: readonly string[]): Promise<void> {
  const exports = ENVIRONMENT.map((assignment) => `export '${assignment}'`).join("\n");
  for (const name of hosts) {
    await setHostClock(scene, name, 0);
    // sshd uses only the first line with a keyword.
    await scene.on(name, 'sed -i "s|^SetEnv .*|& $*|" /etc/ssh/sshd_config', ...ENVIRONMENT);
    if (scene.lab.host(name).spec.role === "old-zookeeper")
      await scene.on(name, 'echo "$1" >>"$2"', exports, `${scene.lab.inventory.source.home}/conf/java.env`);
    await scene.lab.host(name).kill();
    await scene.lab.host(name).start();
  }
  await untilQuorum(scene.lab.oldEnsemble);
}

/** @param days from the true time */
export async function setHostClock(scene: Scene, name: string, days: number): Promise<void> {
  const offset = `${days < 0 ? "-" : "+"}${Math.abs(days)}d`;
  await scene.on(name, 'echo "$1" >"$2.new"; mv "$2.new" "$2"', offset, OFFSET);
}
