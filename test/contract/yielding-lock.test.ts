/** Tests the real lock script with an owner that yields, as `standby` does. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CommandFailed } from "../../core/engine/errors";
import { holdLockScript, lockHosts, readLockScript } from "../../core/journal/lock";
import { FakeHost } from "../unit/fake-host";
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

const readLock = () => createShellHost("zk1", ["read-lock.sh"]).query(readLockScript, { directory });

test("an owner that yields gives the lock to another run without waiting for a heartbeat", async () => {
  expect(await readLock()).toBeUndefined();
  const standby = await askForLock("standby", "yields");
  expect(standby.answer).toBe("locked 0");
  expect(await readLock()).toEqual({ owner: "standby", isHeld: true, yields: true });
  expect((await askForLock("up", "")).answer).toBe("locked 0");
  await standby.exited;
  expect(await readLock()).toEqual({ owner: "up", isHeld: true, yields: false });
});

test("it does not yield to a second standby, and no longer counts as running once its input has ended", async () => {
  const standby = await askForLock("standby", "yields");
  expect((await askForLock("second", "yields")).answer).toBe("held by standby");
  standby.holder.stdin.end();
  await standby.exited;
  expect(await readLock()).toMatchObject({ owner: "standby", isHeld: false });
});

test("it gives up the whole lock if one host yields, but not if one host's process is killed", async () => {
  const hosts = ["old1", "old2", "old3", "new1", "new2", "new3"].map((name) => new FakeHost(name));
  const lock = await lockHosts(hosts, "standby", { yields: true, sourceHosts: 3 });
  const endProcess = ({ name, lost }: FakeHost, code: number) =>
    lost.abort(new CommandFailed(name, holdLockScript.name, { code, output: "" }));
  endProcess(hosts[3]!, 143);
  expect(lock.lost.aborted).toBe(false);

  const standby = await askForLock("standby", "yields");
  await askForLock("a change of the target", "");
  const [code] = (await standby.exited) as [number];
  endProcess(hosts[4]!, code);
  expect(lock.lost.reason).toMatchObject({ code: "lock-lost" });
});
