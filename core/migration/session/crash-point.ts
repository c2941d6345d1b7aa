/**
 * Kills this process at a chosen point, for the tests in `test/chaos/`. `PULUMI_ZOOKEEPER_CRASH_AT=12` kills it with
 * SIGKILL at the twelfth crash point. There is a crash point before and after each append to a journal. The tests
 * therefore cover both steps that ran but were not recorded, and steps that were recorded but did not run. Without the
 * variable, nothing happens.
 *
 * With `PULUMI_ZOOKEEPER_CRASH_SIGNAL=SIGSTOP` the process only pauses there, so that a test can let hosts fail.
 */
import { kill, pid } from "node:process";

const crashAt = Number(process.env["PULUMI_ZOOKEEPER_CRASH_AT"] ?? "0");
const signal = process.env["PULUMI_ZOOKEEPER_CRASH_SIGNAL"] ?? "SIGKILL";
let passed = 0;

export function crashHereIfRequested(): void {
  passed += 1;
  if (passed === crashAt) kill(pid, signal);
}

export function countCrashPointsPassed(): number {
  return passed;
}
