/**
 * Kills this process at a chosen point, for the tests in `test/chaos/`. `PULUMI_ZOOKEEPER_CRASH_AT=12` kills it with SIGKILL
 * at the twelfth crash point. There is a crash point before and after each append to a journal. So the tests cover
 * steps that are done but not written down, and steps that are written down but not done. Without the variable, nothing
 * happens.
 *
 * With `PULUMI_ZOOKEEPER_CRASH_SIGNAL=SIGSTOP` the process only pauses there, so that a test can let hosts fail.
 */
import { kill, pid } from "node:process";

const crashAt = Number(process.env["PULUMI_ZOOKEEPER_CRASH_AT"] ?? "0");
const signal = process.env["PULUMI_ZOOKEEPER_CRASH_SIGNAL"] ?? "SIGKILL";
let passed = 0;

export function crashPoint(): void {
  passed += 1;
  if (passed === crashAt) kill(pid, signal);
}

/** How many crash points this process has passed. */
export function crashPointsPassed(): number {
  return passed;
}
