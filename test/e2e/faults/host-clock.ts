/**
 * Gives the source's servers coarse clocks. All lab hosts share this machine's kernel clock, so those servers get their
 * time from libfaketime. The monotonic clock and file times stay unchanged, as they do when a real clock is set.
 */
import { setTimeout as sleep } from "node:timers/promises";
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
