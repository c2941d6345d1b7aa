/**
 * The fence's scripts and watchdogs on a real kernel, with the safety rules of docs/internals/cutover.md that the hosts keep. The host is
 * a set of namespaces. The server is a fake: a process that listens on ZooKeeper's ports and keeps appending to a log.
 */
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { renderCommand } from "../../core/host/script";
import {
  armFence,
  commitFence,
  commitScript,
  freezeServer,
  measureFlushScript,
  pinScript,
  pinServer,
  readFence,
  releaseFence,
  releaseScript,
  removeFence,
} from "../../core/zookeeper/server/fence/fence";
import type { Server } from "../../core/zookeeper/server/ensemble";
import { pollUntil } from "../lab/wait";
import { fakeEnsemble } from "../unit/runtime";
import { NFTABLES, startNamespaceHost, type NamespaceHost } from "./namespace-host";
import { asServiceUser } from "./service-user";

const DATA = "/var/lib/zk";
const LOG = `${DATA}/version-2/log.1`;
const FENCE = "/run/pulumi-zookeeper/fence-2181";
const SHORT_LEASE = { leaseMs: 1_000 };
const LONG_LEASE = { leaseMs: 60_000 };

const FAKE_SERVER = `
const [{ createServer }, { appendFileSync }] = [require("node:net"), require("node:fs")];
for (const port of [2181, 2888, 3888]) createServer((socket) => socket.destroy()).listen(port);
setInterval(() => appendFileSync("${LOG}", "x"), 5);`;
const CONFIG = [`dataDir=${DATA}`, ...[1, 2, 3].map((id) => `server.${id}=zk${id}:2888:3888`)].join("\n");

let machine: NamespaceHost;
let server: Server;

const run = (command: string) => machine.run(command).stdout.trim();
const findPid = () => run("pgrep -n -f '^[^ ]*node .*[Q]uorumPeerMain'");
const isStopped = (pid = findPid()) => run(`ps -o stat= -p ${pid}`).startsWith("T");
const isReachable = (port: number) =>
  machine.run(`timeout 0.5 bash -c 'exec 3<>/dev/tcp/127.0.0.1/${port}'`).status === 0;
const waitUntil = (what: string, condition: () => boolean) =>
  pollUntil(what, async () => (condition() ? undefined : "not yet"));
const waitForThaw = () =>
  waitUntil("the server runs again", () => !isStopped() && run(`ls -d ${FENCE}`) === "");
const waitForWatchdogsToExit = () =>
  waitUntil(
    "the watchdogs have exited",
    () => run(`ps -o stat= -p "$(paste -sd, ${FENCE}/watchdogs)" | grep -v Z`) === "",
  );

/** @param wrapper a command that runs the server as its child */
async function startServer({ config = CONFIG, wrapper = "", flags = "" } = {}): Promise<void> {
  machine.run(`mkdir -p ${DATA}/version-2 && cd ${DATA} && echo 1 >myid && printf 5 >version-2/currentEpoch`);
  machine.run(`printf '%s\\n' '${config}' >${DATA}/zoo.cfg; printf %s '${FAKE_SERVER}' >${DATA}/server.js`);
  run(
    `setsid ${wrapper} ${process.execPath} ${DATA}/server.js ${flags} QuorumPeerMain ${DATA}/zoo.cfg >/dev/null 2>&1 &`,
  );
  await waitUntil("the server listens", () => isReachable(3888) && run(`cat ${LOG}`) !== "");
}

beforeEach(async () => {
  machine = await startNamespaceHost("zk1", NFTABLES, "console.log('ready'); setInterval(() => {}, 1e6)");
  const { host } = machine;
  host.readFile = async (path) => {
    const { status, stdout } = machine.run(`cat ${path}`);
    return status === 0 ? Buffer.from(stdout) : undefined;
  };
  const ensemble = fakeEnsemble("source", ["zk1", "zk2", "zk3"], { dataDir: DATA, dataLogDir: DATA });
  server = ensemble.withHosts({ host: () => host, hostNames: ["zk1"] }).server("zk1");
});
afterEach(() => machine.stop());

async function armAndFreeze(lease = LONG_LEASE): Promise<string> {
  const { attempt } = await armFence(server);
  await freezeServer(server, attempt, lease);
  return attempt;
}

test("rule 1: the log is read only after the server has stopped, and so it is complete", async () => {
  await startServer();
  const { attempt } = await armFence(server);
  const files = await freezeServer(server, attempt, { ...LONG_LEASE, readFrom: { log: "log.1", bytes: 0 } });
  expect(isStopped()).toBe(true);
  expect(files).toMatchObject({ epoch: 5n, logs: ["log.1"] });
  expect(String(files.window)).toBe(run(`cat ${LOG}`));
});

test.each([
  ["its epoch", "ln -sf /var/lib/private/currentEpoch version-2/"],
  ["its version-2", "mv version-2 own; ln -s /var/lib/private version-2"],
])("root's files are not read if the server's user replaces %s with a link", async (_, attack) => {
  await startServer();
  const { attempt } = await armFence(server);
  run(`mkdir -m 700 /var/lib/private; echo 1234 | tee /var/lib/private/currentEpoch /var/lib/private/log.2`);
  // The fake server would end if it missed its log.
  run(`kill -s STOP ${findPid()}`);
  run(`chown -R nobody ${DATA}; cd ${DATA}; ${asServiceUser(attack)}`);
  const files = await freezeServer(server, attempt, { ...LONG_LEASE, readFrom: { log: "log.2", bytes: 0 } });
  expect(files).toMatchObject({ epoch: undefined, window: undefined });
});

test("the files are read through the service user's link to its own directory", async () => {
  run(`mkdir -p /var/lib/disk/zk; ln -s disk/zk ${DATA}`);
  await startServer();
  run(`chown -R nobody /var/lib/disk/zk; chown -h nobody ${DATA}`);
  const { attempt } = await armFence(server);
  const files = await freezeServer(server, attempt, { ...LONG_LEASE, readFrom: { log: "log.1", bytes: 0 } });
  expect(files).toMatchObject({ epoch: 5n, logs: ["log.1"] });
  expect(String(files.window)).toBe(run(`cat ${LOG}`));
});

test("rule 1: a server with a thread that does not stop is not read, and its lease still ends", async () => {
  await startServer();
  const { attempt } = await armFence(server);
  // A thread in a hung system call cannot be made here, so the signal is withheld instead.
  const { fallback } = machine.host;
  machine.host.fallback = (script, params, options) => {
    const render = (values: unknown) => {
      const rendered = script.render(values as never);
      return { ...rendered, text: `kill() { :; }\n${rendered.text}` };
    };
    return fallback({ ...script, render }, params, options);
  };
  await expect(freezeServer(server, attempt, SHORT_LEASE)).rejects.toThrow("a thread did not stop");
  await waitForThaw();
});

test.each([
  ["both watchdogs", "true"],
  ["only the second watchdog", `kill -9 $(head -n 1 ${FENCE}/watchdogs)`],
  ["only the first watchdog", `kill -9 $(tail -n 1 ${FENCE}/watchdogs)`],
])("with %s, the same process continues when the lease expires", async (_, damage) => {
  await startServer();
  const pid = findPid();
  await armAndFreeze({ leaseMs: 2_000 });
  run(damage);
  await waitForThaw();
  expect(findPid()).toBe(pid);
  await waitUntil(
    "the watchdogs have exited",
    () => run("ps -C sh -o stat=,args= | grep '^[^Z].* sh$'") === "",
  );
});

test("a server is not frozen without a watchdog", async () => {
  await startServer();
  const { attempt } = await armFence(server);
  run(`kill -9 $(cat ${FENCE}/watchdogs)`);
  await expect(freezeServer(server, attempt, LONG_LEASE)).rejects.toThrow("no watchdog is running");
  expect(isStopped()).toBe(false);
});

test("rule 3: a pin is refused after the lease, even if no watchdog has acted yet", async () => {
  await startServer();
  const attempt = await armAndFreeze({ leaseMs: 2_000 });
  run(`kill -9 $(cat ${FENCE}/watchdogs)`);
  await sleep(2_000);
  await expect(pinServer(server, attempt)).rejects.toThrow("the lease has expired");
  expect(await server.isDisabled()).toBe(false);
});

test.each([
  ["was continued", "kill -CONT PID", "was continued"],
  [
    "has run in between",
    `kill -CONT PID; size=$(wc -c <${LOG}); while [ $(wc -c <${LOG}) = $size ]; do :; done; kill -STOP PID; sleep 0.2`,
    "log has changed",
  ],
  ["has exited", "kill -9 PID; sleep 0.2", "has exited or restarted"],
])("rule 3: a pin is refused if the server %s", async (_, command, reason) => {
  await startServer();
  const attempt = await armAndFreeze();
  run(command.replaceAll("PID", findPid()));
  await expect(pinServer(server, attempt)).rejects.toThrow(reason);
  await releaseFence(server.endpoint, attempt);
  expect([await server.isDisabled(), run("nft list tables")]).toEqual([false, ""]);
});

test("rule 4: a pin outlasts the lease, a stray SIGCONT and a reboot", async () => {
  await startServer();
  const attempt = await armAndFreeze({ leaseMs: 3_000 });
  await pinServer(server, attempt);
  await waitForWatchdogsToExit();
  expect([isStopped(), await readFence(server.endpoint)]).toEqual([true, { state: "pinned", attempt }]);

  run(`kill -CONT ${findPid()}`);
  expect([2181, 2888, 3888].filter(isReachable)).toEqual([]);

  run(`rm -r ${FENCE}; nft flush ruleset`);
  expect(await server.isDisabled()).toBe(true);
});

test("rule 4: a pin is refused if the server cannot be disabled", async () => {
  await startServer();
  const attempt = await armAndFreeze();
  expect(machine.run(`mount --bind -o ro ${DATA} ${DATA}`)).toMatchObject({ status: 0 });
  await expect(pinServer(server, attempt)).rejects.toThrow("could not be disabled");
});

test("rule 4: a pin holds if it ends while a watchdog is waiting for the lock", async () => {
  await startServer();
  const attempt = await armAndFreeze({ leaseMs: 2_000 });
  // This stands for the last line of pin.sh, which holds the lock too briefly to be caught there.
  const awaitWatchdog = 'timeout 30 sh -c "until pgrep -xf \\"flock 8\\"; do sleep 0.1; done"';
  run(`flock ${FENCE}.lock sh -c '${awaitWatchdog}; printf pinned 1<>${FENCE}/state'`);
  await waitForWatchdogsToExit();
  expect([isStopped(), await readFence(server.endpoint)]).toEqual([true, { state: "pinned", attempt }]);
});

describe("the lease ends", () => {
  const HOLD = "/run/hold";

  /** Freezes the server, and begins a pin whose stored script waits until the file {@link HOLD} is removed. */
  async function beginStalledPin(
    script: string,
    lease = { leaseMs: 3_000 },
  ): Promise<{ readonly output: Promise<string> }> {
    await startServer();
    const { attempt } = await armFence(server);
    run(
      `touch ${HOLD}; sed -i '1i : >/run/stalled; while [ -e ${HOLD} ]; do sleep 0.05; done' ${FENCE}/${script}`,
    );
    await freezeServer(server, attempt, lease);
    const pin = machine.start(renderCommand(pinScript, { port: 2181, attempt, dataLogDir: DATA }));
    const output = text(pin.stdout!);
    await waitUntil("the pin has stalled", () => run("ls /run/stalled") !== "");
    return { output };
  }

  test.each([
    ["the disk", "disable"],
    ["the firewall", "block"],
  ])("while the pin waits for %s, and what the pin does afterwards is reverted", async (_, script) => {
    const { output } = await beginStalledPin(script);
    await waitUntil("the server serves", () => !isStopped() && [2181, 2888, 3888].every(isReachable));
    expect(await readFence(server.endpoint)).toMatchObject({ state: "releasing" });
    await expect(armFence(server)).rejects.toThrow("still releasing");

    run(`rm ${HOLD}`);
    expect(await output).toBe("refused=the lease has expired\n");
    await waitForThaw();
    expect([await server.isDisabled(), run(`cat ${DATA}/myid`), run("nft list tables")]).toEqual([
      false,
      "1",
      "",
    ]);
  });

  test("with the commit, which kills a server whose pin waits for the disk", async () => {
    await beginStalledPin("disable", LONG_LEASE);
    const { attempt } = (await readFence(server.endpoint))!;
    machine.start(renderCommand(commitScript, { port: 2181, attempt }));
    await waitUntil("the server has exited", () => findPid() === "");
    expect(await readFence(server.endpoint)).toMatchObject({ state: "committed" });
  });

  test("although another user locks whatever it can open", async () => {
    await startServer();
    const { attempt } = await armFence(server);
    const paths = ["/run/pulumi-zookeeper", `${FENCE}.lock`, FENCE];
    const flock = "runuser -u nobody -- flock";
    expect(paths.filter((path) => machine.run(`${flock} -n ${path} true`).status === 0)).toEqual([paths[0]]);
    // This `flock` must block, because the check below holds the lock for a moment each time it runs.
    machine.start(`${flock} ${paths[0]} sleep 600`);
    await waitUntil("the directory is locked", () => machine.run(`flock -n ${paths[0]} true`).status !== 0);
    await freezeServer(server, attempt, SHORT_LEASE);
    await waitForThaw();
  });
});

test("releasing a pin thaws the server before it waits for the disk", async () => {
  await startServer();
  const attempt = await armAndFreeze();
  await pinServer(server, attempt);
  run(`sed -i '1i until [ -e /run/continue ]; do sleep 0.05; done' ${FENCE}/enable`);
  machine.start(renderCommand(releaseScript, { port: 2181, attempt }));
  await waitUntil("the server serves", () => !isStopped() && isReachable(2181));
  expect(await server.isDisabled()).toBe(true);
  run("touch /run/continue");
  await waitForThaw();
  expect(await server.isDisabled()).toBe(false);
});

test("the time of a slow fsync is measured, without changing the directory's mtime", async () => {
  await startServer();
  const slowDd = `#!/bin/sh\n[ /proc/$$/fd/1 -ef ${DATA} ] && sleep 0.5\ntrue`;
  run(`printf '%s\\n' '${slowDd}' >/run/dd && chmod +x /run/dd && mount --bind /run/dd "$(command -v dd)"`);
  const before = run(`stat -c %y ${DATA}`);
  const params = { dataDir: DATA, dataLogDir: DATA, journalDir: "/var/lib/missing" };
  const { dataMs, journalMs } = await machine.host.query(measureFlushScript, params);
  expect([dataMs >= 490, journalMs >= 0, run(`stat -c %y ${DATA}`)]).toEqual([true, true, before]);
});

test("removing a fence kills a server that the commit has missed", async () => {
  await startServer();
  const pid = findPid();
  await pinServer(server, await armAndFreeze());
  expect(await removeFence(server.endpoint)).toBe(true);
  // SIGKILL wakes a stopped process at once, although its exit takes a while.
  expect(isStopped(pid)).toBe(false);
  await waitUntil("the server has exited", () => findPid() === "");
});

test("releasing a pin lets the same process serve again", async () => {
  await startServer();
  const attempt = await armAndFreeze();
  await pinServer(server, attempt);
  expect(await releaseFence(server.endpoint, attempt)).toEqual({ hasExited: false });
  expect([isStopped(), await server.isDisabled(), [2181, 2888, 3888].every(isReachable)]).toEqual([
    false,
    false,
    true,
  ]);
});

test("the pin kills a server that no firewall can cut off", async () => {
  await startServer({ config: `dataDir=${DATA}` });
  const attempt = await armAndFreeze();
  await pinServer(server, attempt);
  await waitUntil("the server has exited", () => findPid() === "");
  expect(await releaseFence(server.endpoint, attempt)).toEqual({ hasExited: true });
  expect(await server.isDisabled()).toBe(false);
});

test("rule 6: the messages of an earlier attempt do nothing", async () => {
  await startServer();
  const earlier = await armAndFreeze();
  await releaseFence(server.endpoint, earlier);
  const { attempt } = await armFence(server);
  await expect(freezeServer(server, earlier, LONG_LEASE)).rejects.toThrow("this attempt has ended");
  await freezeServer(server, attempt, LONG_LEASE);
  await expect(pinServer(server, earlier)).rejects.toMatchObject({ code: "fence-refused" });
  await pinServer(server, attempt);
  await releaseFence(server.endpoint, earlier);
  await commitFence(server.endpoint, earlier);
  await expect(armFence(server)).rejects.toThrow("still pinned by an earlier attempt");
  expect([isStopped(), await readFence(server.endpoint)]).toEqual([true, { state: "pinned", attempt }]);
});

test.each([true, false])("the commit disables and kills the server (pinned: %s)", async (isPinned) => {
  await startServer();
  const attempt = await armAndFreeze();
  if (isPinned) await pinServer(server, attempt);
  await commitFence(server.endpoint, attempt);
  await waitUntil("the server has exited", () => findPid() === "");
  expect(await removeFence(server.endpoint)).toBe(true);
  expect([await server.isDisabled(), await readFence(server.endpoint), run("nft list tables")]).toEqual([
    true,
    undefined,
    "",
  ]);
});

test("a parent that has stopped itself together with the server continues too", async () => {
  await startServer({ wrapper: "runuser -u root --" });
  const parent = run("pgrep -x runuser");
  await armAndFreeze({ leaseMs: 3_000 });
  await waitUntil("runuser has stopped", () => isStopped(parent));
  await waitForThaw();
  expect(isStopped(parent)).toBe(false);
});

test("rule 11: a server in read-only mode makes every member necessary", async () => {
  await startServer({ flags: "-Dreadonlymode.enabled=true" });
  expect(await armFence(server)).toMatchObject({ needsEveryMember: true });
});
