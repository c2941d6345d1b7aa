/** Finds out what restarts a server, from real processes on this machine. `e2e/discovery` has systemd. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ifKnown } from "../../../core/engine/fact";
import { commandsOf, supervisorOf } from "../../../core/zookeeper/supervisor";
import { shellHost } from "../shell";

let folder: string;
let running: ChildProcess | undefined;
beforeEach(() => (folder = mkdtempSync(join(tmpdir(), "pulumi-zookeeper-supervisor-"))));
afterEach(() => {
  running?.stdin?.end();
  running = undefined;
  rmSync(folder, { recursive: true });
});

/** Starts a process of that name with a child, which ends when we close its input. Returns the child's id. */
async function startUnder(name: string, env: NodeJS.ProcessEnv = {}): Promise<number> {
  const program = join(folder, name);
  writeFileSync(program, "#!/bin/sh\nexec 3<&0\ncat <&3 & echo $!\nwait\n");
  chmodSync(program, 0o755);
  running = spawn(program, {
    cwd: folder,
    env: { ...process.env, ...env },
    stdio: ["pipe", "pipe", "inherit"],
  });
  const [pid] = (await once(running.stdout!, "data")) as [Buffer];
  return Number(pid.toString());
}

test("runit and supervisord, by the parent", async () => {
  const runit = await supervisorOf(shellHost("zk1"), await startUnder("runsv"));
  expect(commandsOf(ifKnown(runit)!).stop).toBe(`sv stop ${folder}`);
  running?.stdin?.end();
  const names = { SUPERVISOR_GROUP_NAME: "zk", SUPERVISOR_PROCESS_NAME: "server" };
  const supervisord = await supervisorOf(shellHost("zk1"), await startUnder("supervisord", names));
  expect(commandsOf(ifKnown(supervisord)!).stop).toBe("supervisorctl stop zk:server");
});

test("a process that a user's shell has started has none", async () => {
  expect(await supervisorOf(shellHost("zk1"), await startUnder("sh-of-a-user"))).toEqual({ state: "absent" });
});

test("a name that could be taken for an option or a command is never used", async () => {
  const names = { SUPERVISOR_GROUP_NAME: "zk; reboot", SUPERVISOR_PROCESS_NAME: "server" };
  const found = await supervisorOf(shellHost("zk1"), await startUnder("supervisord", names));
  expect(found.state).toBe("unknown");
});
