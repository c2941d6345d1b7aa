/** Finds out what restarts a server, from real processes on this machine. Only systemd's answers are fake. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { formatProblem } from "../../../core/engine/errors";
import { ensembleOf } from "../../../core/zookeeper/ensemble-of";
import { checkSupervisors, supervisorOf } from "../../../core/zookeeper/supervisor";
import { shellHost } from "../shell";
import { existing, serving } from "./samples";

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
  expect(runit).toEqual({
    name: `runit (${folder})`,
    stop: `sv stop ${folder}`,
    start: `sv start ${folder}`,
  });
  running?.stdin?.end();
  const names = { SUPERVISOR_GROUP_NAME: "zk", SUPERVISOR_PROCESS_NAME: "server" };
  const supervisord = await supervisorOf(shellHost("zk1"), await startUnder("supervisord", names));
  expect(supervisord?.stop).toBe("supervisorctl stop zk:server");
});

test.each([
  ["its own unit starts it again", "always", "$1", "systemctl stop zookeeper.service"],
  ["its own unit does not", "no", "$1", undefined],
  ["cron has started it", "on-failure", "99999999", undefined],
])("systemd: %s", async (_, restart, main, stop) => {
  const systemd = `
    pid=$1
    sed() { case "$*" in *cgroup*) echo zookeeper.service ;; *) command sed "$@" ;; esac; }
    systemctl() { echo "MainPID=${main.replace("$1", "$pid")}"; echo "Restart=${restart}"; }`;
  expect((await supervisorOf(shellHost("zk1", systemd), await startUnder("sh-of-a-user")))?.stop).toBe(stop);
});

test("a stop command that the supervisor does not know of is refused, with those that it does", () => {
  const supervisor = {
    name: "systemd (zk.service, Restart=always)",
    stop: "systemctl stop zk",
    start: "systemctl start zk",
  };
  const side = ensembleOf("source", { ...existing, clientPort: 2181 });
  const facts = {
    servers: [serving(side, "zk-old1", "leader", { supervisor }), serving(side, "zk-old2", "follower")],
  };
  expect(checkSupervisors(facts, side).map(formatProblem)).toEqual([
    'zk-old1: found a server that systemd (zk.service, Restart=always) starts again after "zkServer.sh stop"; expected ' +
      "the supervisor's own commands. Set source.stop: systemctl stop zk; and source.start: systemctl start zk. [supervisor-restarts-server]",
  ]);
  expect(checkSupervisors(facts, { commands: { ...side.commands, stop: "systemctl stop zk" } })).toEqual([]);
});
