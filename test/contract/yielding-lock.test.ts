/** Tests the real lock script with an owner that yields, as `standby` does. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hasYieldingOwnerScript, holdLockScript } from "../../core/journal/lock";
import { createShellHost } from "../unit/shell";

let directory: string;
const holders: ChildProcess[] = [];
beforeEach(() => (directory = mkdtempSync(join(tmpdir(), "yielding-lock-"))));
afterEach(() => {
  for (const holder of holders.splice(0)) holder.stdin?.destroy();
  rmSync(directory, { recursive: true });
});

/** Asks for the lock, and never sends a heartbeat. */
async function askForLock(owner: string, yields: "yields" | "") {
  const holder = spawn("sh", ["-c", holdLockScript.render({}).text]);
  holders.push(holder);
  const exited = once(holder, "exit");
  holder.stdin.write(`${directory}\n${owner}\n${yields}\n`);
  const [answer] = (await once(holder.stdout, "data")) as [Buffer];
  return { holder, exited, answer: String(answer).trim() };
}

const hasYieldingOwner = () =>
  createShellHost("zk1", ["has-yielding-owner.sh"]).query(hasYieldingOwnerScript, { directory });

test("an owner that yields gives the lock to another run without waiting for a heartbeat", async () => {
  const standby = await askForLock("standby", "yields");
  expect([standby.answer, await hasYieldingOwner()]).toEqual(["locked", true]);
  expect((await askForLock("up", "")).answer).toBe("locked");
  await standby.exited;
  expect(await hasYieldingOwner()).toBe(false);
});

test("it does not yield to a second standby, and no longer counts as running once its input has ended", async () => {
  const standby = await askForLock("standby", "yields");
  expect((await askForLock("second", "yields")).answer).toBe("held by standby");
  standby.holder.stdin.end();
  await standby.exited;
  expect(await hasYieldingOwner()).toBe(false);
});
