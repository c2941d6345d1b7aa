/**
 * Shifts the clocks of individual hosts. All lab hosts share this machine's kernel clock, so a host's ZooKeeper and SSH
 * sessions get their time from libfaketime. The monotonic clock and file times stay unchanged, as they do when a real
 * clock is set.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import type { Scene } from "../direct/scene";

const OFFSET_FILE = "/etc/clock-offset";
const ENVIRONMENT = [
  "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1",
  `FAKETIME_TIMESTAMP_FILE=${OFFSET_FILE}`,
  "FAKETIME_NO_CACHE=1",
  "FAKETIME_DONT_FAKE_MONOTONIC=1",
  // Without this setting, libfaketime treats Java's monotonic waits as wall-clock waits, which then end immediately or
  // never.
  "FAKETIME_FORCE_MONOTONIC_FIX=0",
  "NO_FAKE_STAT=1",
];
const EXPORTS = `export ${ENVIRONMENT.map((assignment) => `'${assignment}'`).join(" ")}`;

/** Enables libfaketime on the hosts and reboots them. A target server uses the fake clock from its next start. */
export async function installFakeClocks(scene: Scene, hosts: readonly string[]): Promise<void> {
  for (const name of hosts) {
    await shiftHostClockByDays(scene, name, 0);
    // Extends the existing SetEnv line, because sshd would ignore a second SetEnv line.
    await scene.runOnHost(name, 'sed -i "s|^SetEnv .*|& $*|" /etc/ssh/sshd_config', ...ENVIRONMENT);
    if (scene.lab.host(name).spec.role === "old-zookeeper") await addToJavaEnv(scene, name, EXPORTS);
    await scene.lab.host(name).kill();
    await scene.lab.host(name).start();
  }
  await waitForLabQuorum(scene.lab.oldEnsemble);
}

/** Sets the host's fake clock to the real time plus `days`, which may be negative. */
export async function shiftHostClockByDays(scene: Scene, name: string, days: number): Promise<void> {
  await writeFakeTimeFile(scene, name, `${days < 0 ? "-" : "+"}${Math.abs(days)}d`);
}

/**
 * How often a coarse clock advances. The interval is much shorter than a session timeout, and long enough for two
 * followers that start together to join at the same clock reading.
 */
const TICK_MS = 2000;
const NEXT_START_ONLY_FILE = "/etc/clock-once";

/**
 * While `act` runs, gives each source server a clock that advances only every two seconds, for its next start only.
 * Servers that start together then nearly always join "in the same millisecond". The clock must not stop altogether, or
 * a failed election would never time out.
 */
export async function withCoarseClocks<T>(scene: Scene, act: () => Promise<T>): Promise<T> {
  const names = scene.lab.oldEnsemble.map(({ name }) => name);
  const setAllClocks = (time: string) =>
    Promise.all(names.map((name) => writeFakeTimeFile(scene, name, time)));
  const setClocksToCurrentTime = async () => setAllClocks(await scene.runOnHost(names[0]!, "date '+%F %T'"));
  await setClocksToCurrentTime();
  for (const name of names) {
    await addToJavaEnv(
      scene,
      name,
      `if [ "$1" = start ] && rm ${NEXT_START_ONLY_FILE} 2>/dev/null; then ${EXPORTS}; fi`,
    );
    await scene.runOnHost(name, `touch ${NEXT_START_ONLY_FILE}`);
  }
  const acting = act();
  const hasEnded = Promise.allSettled([acting]);
  while (!(await Promise.race([hasEnded, sleep(TICK_MS)]))) await setClocksToCurrentTime();
  await setAllClocks("+0");
  return acting;
}

/**
 * Sets the time that libfaketime reports on the host.
 * @param time an offset such as `+1d`, or a date and time at which the clock stands still
 */
function writeFakeTimeFile(scene: Scene, name: string, time: string): Promise<string> {
  return scene.runOnHost(name, 'echo "$1" >"$2.new"; mv "$2.new" "$2"', time, OFFSET_FILE);
}

function addToJavaEnv(scene: Scene, name: string, line: string): Promise<string> {
  return scene.runOnHost(name, 'echo "$1" >>"$2"', line, `${scene.lab.inventory.source.home}/conf/java.env`);
}
