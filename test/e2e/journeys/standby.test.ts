/**
 * Tests `standby` before a migration, with the real Pulumi CLI and under load. It must outlast what happens over days:
 * other runs, elections, purged logs and a kill. `live.test.ts` covers the standby for an ordinary rollback.
 */
import { join } from "node:path";
import type { MigrationStatus } from "../../../core/operations/migration/status";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import type { Load } from "../../lab/load/process";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { StandbyProcess } from "../../lab/standby";
import { pollUntil } from "../../lab/wait";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";
import { readLossTokens } from "../../loss-tokens";

const stage = useStage({ sourceSettings: ["snapCount=100"] });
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

test("destroy rolls back a migration that began as a standby", async () => {
  expect(expectSuccess(await stage.pulumi.destroy())).toMatch(/DONE +the source is active/);
  await stage.expectNoWritesLost("old");
});

test("if the whole target dies, the rollback keeps what the standby has replicated", async () => {
  expectSuccess(await stage.pulumi.up());
  standby = new StandbyProcess(stage.pulumi, ["--to", "source"]);
  await standby.waitUntilReady();
  await load.waitForWrites();
  await load.sendCommand("pause");
  await pollUntil("the standby has caught up", async () => {
    const lag = (await queryStatus()).standby?.lagTransactions;
    return lag === 0 ? undefined : `${lag} transactions behind`;
  });
  await Promise.all(stage.new.map(({ name }) => stage.lab.host(name).kill()));

  setActiveSide("source");
  const refused = await stage.pulumi.up();
  expect(refused.code).not.toBe(0);
  const acceptLoss = readLossTokens(refused.output).join();
  stage.configure(
    (config) => Object.assign(config, { active: "source", options: { ...config.options, acceptLoss } }),
    { withLoad: true },
  );
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the source is active/);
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
