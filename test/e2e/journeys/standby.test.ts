/**
 * Tests `standby` before a migration to 3.9 and before its rollback, with the real Pulumi CLI and under load. It must
 * outlast what happens over days: other runs, elections, purged logs, a reboot and a kill.
 */
import { join } from "node:path";
import type { MigrationStatus } from "../../../core/operations/migration/status";
import type { LabHost } from "../../lab/host";
import { ZK_CLIENT_PORT, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import type { Load } from "../../lab/load/process";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { StandbyProcess } from "../../lab/standby";
import { pollUntil } from "../../lab/wait";
import { expectSuccess } from "../harness/expect";
import { queryOwnServerModes } from "../harness/own-server";
import { useStage } from "../harness/stage";

const stage = useStage({ targetVersion: "3.9.4", metrics: true, sourceSettings: ["snapCount=100"] });
const setActiveSide = (active: "source" | "target") =>
  stage.configure((config) => (config["active"] = active), { withLoad: true });

let load: Load;
let standby: StandbyProcess;
afterAll(() => standby?.kill());

const REHEARSED = /zk-old\d has rejoined/;
const SEEDED = /copy the data of zk-old\d/;

test("standby needs the installed target, and says how to get it", async () => {
  setActiveSide("source");
  const { code, stderr } = await stage.runCli("standby");
  expect([code, stderr]).toEqual([
    1,
    expect.stringContaining("pulumi config set active source && pulumi up"),
  ]);
});

test("it rehearses the rollback and seeds the target, and status shows the lag", async () => {
  expectSuccess(await stage.pulumi.up());
  load = await stage.startLoad();
  await load.waitForWrites();
  standby = new StandbyProcess(stage.pulumi);
  await standby.waitUntilReady();
  expect(standby.output).toMatch(/rehearsal: restarts the follower with the fewest clients, now zk-old\d/);
  expect(standby.output).toMatch(REHEARSED);

  const status = await queryStatus();
  expect(status).toMatchObject({ level: "ok", standby: { to: "target", isRunning: true, isReady: true } });
  expect(status.standby?.lagTransactions).toBeLessThan(100);
});

test("it lets another run have the lock, and then continues without a new copy", async () => {
  const printed = standby.output.length;
  stage.configure((config) => Object.assign(config, { active: "source", onCall: [{ name: "Li Wei" }] }), {
    withLoad: true,
  });
  expectSuccess(await stage.pulumi.up());
  await standby.waitUntilReady({ times: 2 });
  expect(standby.output.slice(printed)).not.toMatch(SEEDED);
});

test("after a kill, status warns and the lag grows", async () => {
  await standby.kill();
  await load.waitForWrites();
  const status = await queryStatus();
  expect(status).toMatchObject({ level: "warning", standby: { isRunning: false } });
  expect(status.standby?.lagTransactions).toBeGreaterThan(0);
});

test("if the logs that it needs were purged meanwhile, it copies the data again but does not rehearse again", async () => {
  await Promise.all(stage.old.map(({ name }) => purgeCurrentLog(name)));

  standby = new StandbyProcess(stage.pulumi, ["--to", "target"]);
  await standby.waitUntilReady();
  expect(standby.output).toMatch(/live-log-gap/);
  expect(standby.output).toMatch(SEEDED);
  expect(standby.output).not.toMatch(REHEARSED);
});

test("after an election, a reviewed up is only the cutover, and ends the standby", async () => {
  await restartSourceServer(await findSourceLeader());
  setActiveSide("target");
  const planFile = join(stage.pulumi.folder, "plan.json");
  let preview = "";
  await pollUntil("the consumer has recovered from the election", async () => {
    const { code, output } = await stage.pulumi.preview(["--save-plan", planFile]);
    preview = output;
    return code === 0 ? undefined : output;
  });
  expect(preview).toMatch(/Standby +running; the target is \d+ transactions? behind/);

  expect(preview).toMatch(/Forwarding +the old hosts forward/);

  const up = expectSuccess(await stage.pulumi.up(["--plan", planFile]));
  expect(up).toMatch(/continuing the standby[^]*DONE +the target is active/);
  expect(up).not.toMatch(SEEDED);
  expect(up).not.toMatch(REHEARSED);
  expect([await standby.done, standby.output]).toEqual([
    0,
    expect.stringMatching(/taken over|nothing to prepare/),
  ]);
  await stage.expectNoWritesLost("new");
});

test("it keeps the rollback ready, even after a reboot, and the rollback is then only the cutover", async () => {
  standby = new StandbyProcess(stage.pulumi);
  await standby.waitUntilReady();
  await rebootHostAndWaitForStandby("zk-old2");

  setActiveSide("source");
  const back = expectSuccess(await stage.pulumi.up());
  expect(back).toMatch(/continuing the standby: move to the source/);
  expect(back).not.toMatch(/as one snapshot/);
  expect(await standby.done).toBe(0);
  await stage.expectNoWritesLost("old");
});

async function queryStatus(): Promise<MigrationStatus> {
  return JSON.parse((await stage.runCli("status", "--json")).stdout) as MigrationStatus;
}

/**
 * Waits until the server has begun three more logs, and then deletes all earlier ones. A server begins a log with each
 * snapshot, so its two newest snapshots keep the logs that they need, as after ZooKeeper's own purge.
 */
async function purgeCurrentLog(name: string): Promise<void> {
  const runOnHost = async (script: string) => (await stage.lab.host(name).exec(["sh", "-c", script])).stdout;
  const listLogs = `ls -t ${ZK_DATA_LOG_DIR}/version-2/log.*`;
  const countLogs = async () => Number(await runOnHost(`${listLogs} | wc -l`));
  const wanted = (await countLogs()) + 3;
  await pollUntil(
    `${name} has ${wanted} logs`,
    async () => ((await countLogs()) >= wanted ? undefined : "fewer"),
    180_000,
  );
  await runOnHost(`rm $(${listLogs} | tail -n +4) $(ls -t ${ZK_DATA_DIR}/version-2/snapshot.* | tail -n +3)`);
}

async function findSourceLeader(): Promise<string> {
  const modes = await Promise.all(stage.old.map(queryServerMode));
  return stage.old[modes.indexOf("leader")]!.name;
}

async function restartSourceServer(name: string): Promise<void> {
  const { start, stop } = stage.buildConfig()["source"] as { start: string; stop: string };
  await stage.lab.host(name).exec(["sh", "-c", `{ ${stop}; ${start}; } >/dev/null 2>&1`]);
  await waitForLabQuorum(stage.old);
}

/**
 * Reboots a host with ZooKeeper's boot service disabled, so that `standby` has to restart the server and close its
 * port.
 */
async function rebootHostAndWaitForStandby(name: string): Promise<void> {
  const host = stage.lab.host(name);
  await host.exec(["touch", "/etc/lab/boot.d/zookeeper.disabled"]);
  await host.kill();
  await host.start();
  await pollUntil(`${name} follows again, closed to clients`, () => findStandbyProblem(host), 180_000);
}

async function findStandbyProblem(host: LabHost): Promise<string | undefined> {
  const { code } = await host.exec(["sh", "-c", CHECK_PORT_CLOSED_COMMAND]);
  const [mode] = await queryOwnServerModes(stage.lab, [host.spec]);
  const serves = mode === "leader" || mode === "follower";
  return code === 0 && serves ? undefined : `nft ended with ${code}, srvr says ${mode}`;
}

const CHECK_PORT_CLOSED_COMMAND = `nft list table inet pulumi_zookeeper_${ZK_CLIENT_PORT}`;
