/**
 * Tests supervisor discovery with real processes on this machine. The end-to-end discovery tests cover real systemd.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { getKnownValue } from "../../../../core/engine/fact";
import { buildSupervisorCommands, findSupervisor } from "../../../../core/zookeeper/discovery/supervisor";
import { createShellHost } from "../../shell";

let directory: string;
let running: ChildProcess | undefined;
beforeEach(() => (directory = mkdtempSync(join(tmpdir(), "pulumi-zookeeper-supervisor-"))));
afterEach(() => {
  running?.stdin?.end();
  running = undefined;
  rmSync(directory, { recursive: true });
});

/**
 * Starts a parent process called `name` with one child, which exits when its input is closed. Returns the child's pid.
 */
async function startChildOfNamedParent(name: string, env: NodeJS.ProcessEnv = {}): Promise<number> {
  const program = join(directory, name);
  writeFileSync(program, "#!/bin/sh\nexec 3<&0\ncat <&3 & echo $!\nwait\n");
  chmodSync(program, 0o755);
  running = spawn(program, {
    cwd: directory,
    env: { ...process.env, ...env },
    stdio: ["pipe", "pipe", "inherit"],
  });
  const [pid] = (await once(running.stdout!, "data")) as [Buffer];
  return Number(pid.toString());
}

test("recognizes runit and supervisord by the parent process", async () => {
  const host = createShellHost("zk1", "stat() { echo owner=root; }");
  const runit = await findSupervisor(host, await startChildOfNamedParent("runsv"));
  expect(buildSupervisorCommands(getKnownValue(runit)!).stop).toBe(`sv stop ${directory}`);
  running?.stdin?.end();
  const names = { SUPERVISOR_GROUP_NAME: "zk", SUPERVISOR_PROCESS_NAME: "server" };
  const supervisord = await findSupervisor(host, await startChildOfNamedParent("supervisord", names));
  expect(buildSupervisorCommands(getKnownValue(supervisord)!).stop).toBe("supervisorctl stop zk:server");
});

test("a process that a user's shell has started has no supervisor", async () => {
  expect(await findSupervisor(createShellHost("zk1"), await startChildOfNamedParent("sh-of-a-user"))).toEqual(
    {
      state: "absent",
    },
  );
});

test("a name that could be taken for an option or a command is never used", async () => {
  const names = { SUPERVISOR_GROUP_NAME: "zk; reboot", SUPERVISOR_PROCESS_NAME: "server" };
  const found = await findSupervisor(
    createShellHost("zk1"),
    await startChildOfNamedParent("supervisord", names),
  );
  expect(found.state).toBe("unknown");
});

test("the commands of a supervisor that a user runs have only that user's rights", async () => {
  const host = createShellHost("zk1", "stat() { echo owner=mallory; }");
  const runit = await findSupervisor(host, await startChildOfNamedParent("runsv"));
  expect(buildSupervisorCommands(getKnownValue(runit)!).start).toBe(
    `runuser -u mallory -- sv start ${directory}`,
  );
});

describe("a systemd unit, with a fake /proc and a fake systemctl", () => {
  type Process = readonly [pid: number, parent: number, program: string];
  const SERVER_PID = 20;

  /**
   * Builds a fake /proc from `processes`, of which the first is the unit's main process. Returns the discovered stop
   * command, or `absent` or `unknown` if no supervisor is identified.
   */
  async function findStopCommand(processes: readonly Process[], cgroup = "/system.slice/app.service") {
    for (const [pid, parent, program] of processes) {
      const entry = join(directory, "proc", String(pid));
      mkdirSync(entry, { recursive: true });
      writeFileSync(join(entry, "status"), `PPid:\t${parent}\n`);
      writeFileSync(join(entry, "cgroup"), `0::${cgroup}\n`);
      writeFileSync(join(directory, program), "");
      symlinkSync(join(directory, program), join(entry, "exe"));
    }
    const fakes = `systemctl() { printf 'MainPID=${processes[0]?.[0]}\\nRestart=no\\n'; }; docker() { echo false /db no; }`;
    const host = createShellHost("zk1", fakes);
    const runInShell = host.fallback;
    const redirectSystemPaths = (text: string) =>
      text.replaceAll("/proc/", `${directory}/proc/`).replace("/run/systemd/system", "/");
    host.fallback = (script, params, options) => {
      const { text, args } = script.render(params);
      return runInShell(
        { ...script, render: () => ({ text: redirectSystemPaths(text), args }) },
        params,
        options,
      );
    };
    const supervisor = await findSupervisor(host, SERVER_PID);
    return supervisor.state === "known" ? buildSupervisorCommands(supervisor.value).stop : supervisor.state;
  }

  // prettier-ignore
  test.each<[string, Process[]]>([
    ["only the server", [[20, 1, "java"]]],
    ["the server and its children", [[20, 1, "java"], [21, 20, "helper"], [22, 21, "helper"]]],
    ["a script that pipes the server's output", [[10, 1, "bash"], [20, 10, "java"], [21, 10, "tee"]]],
    ["a watchdog that the server has forked", [[10, 1, "clickhouse"], [20, 10, "clickhouse"]]],
  ])("is the supervisor if it holds %s", async (_, processes) => {
    expect(await findStopCommand(processes)).toBe("systemctl stop app.service");
  });

  // prettier-ignore
  test.each<[string, Process[]]>([
    ["a process manager", [[10, 1, "node"], [20, 10, "java"]]],
    ["a script that starts a second service", [[10, 1, "bash"], [20, 10, "java"], [30, 10, "java"]]],
    ["another daemon beside its main process", [[20, 1, "java"], [30, 1, "nginx"]]],
  ])("is not the supervisor if it holds %s", async (_, processes) => {
    expect(await findStopCommand(processes)).toBe("absent");
  });

  test("a user's own cgroup is not taken for root's container", async () => {
    const cgroup = `/user.slice/user-1000.slice/user@1000.service/docker-${"a".repeat(64)}.scope`;
    mkdirSync(join(directory, "proc/20/ns"), { recursive: true });
    symlinkSync("pid:[2]", join(directory, "proc/20/ns/pid"));
    // prettier-ignore
    expect(await findStopCommand([[10, 1, "systemd"], [20, 10, "java"]], cgroup)).toBe("absent");
  });
});
