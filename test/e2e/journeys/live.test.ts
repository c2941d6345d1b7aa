/**
 * Tests the default strategy, which replicates live where possible, in both directions and under load. After the
 * migration, `pulumi-zookeeper standby` replicates the target to the source, so that the rollback begins at the
 * fence.
 */
import type { LabHost } from "../../lab/host";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { StandbyProcess } from "../../lab/standby";
import type { Load } from "../../lab/load/process";
import { pollUntil } from "../../lab/wait";
import { withFailingFirewallTools } from "../direct/faults";
import { expectSuccess } from "../harness/expect";
import { queryOwnServerModes } from "../harness/own-server";
import { useStage } from "../harness/stage";

const stage = useStage({ targetVersion: "3.9.4", metrics: true });
const setActiveSide = (active: "source" | "target") =>
  stage.configure((config) => (config["active"] = active), { withLoad: true });
beforeAll(() => setActiveSide("target"));

let load: Load;
const started: StandbyProcess[] = [];
afterEach(() => Promise.all(started.splice(0).map((standby) => standby.kill())));

test("if a host has no firewall, the preview says that the data will move by snapshot", async () => {
  const preview = await withFailingFirewallTools(stage.lab.host("zk-old2"), () => stage.pulumi.preview());
  expect(expectSuccess(preview)).toMatch(
    /Warning +by snapshot, with a longer pause than live, because zk-old2 has no usable firewall/,
  );
});

test("a live migration loses no acknowledged write", async () => {
  // Without a new preview, `up` would stick to the previous test's preview and move by snapshot.
  expect(expectSuccess(await stage.pulumi.preview())).not.toContain("by snapshot");
  load = await stage.startLoad();
  await load.waitForWrites();
  const upOutput = expectSuccess(await stage.pulumi.up());
  expect(upOutput).toMatch(/replicate from zk-old\d until caught up/);
  expect(upOutput).toMatch(/\d+ transactions replicated and verified; \d+ sessions ended/);
  await stage.expectNoWritesLost("new");
  const { writePauseSeconds } = await stage.pulumi.outputs();
  console.log(`writes were paused, in seconds: ${JSON.stringify(writePauseSeconds)}`);
});

test("standby keeps the rollback ready, even after a kill, and the rollback is then only the cutover", async () => {
  const first = startStandby();
  await first.waitUntilReady();
  await first.kill();
  await load.waitForWrites();
  const second = startStandby();
  await second.waitUntilReady();
  expect(second.output).toMatch(/resuming: move to the source/);
  const preview = expectSuccess(await stage.pulumi.preview());
  expect(preview).toMatch(/Standby +running; the source is \d+ transactions? behind[^]*\d+ unchanged/);
  await rebootHostAndWaitForStandby("zk-old2");

  setActiveSide("source");
  const back = expectSuccess(await stage.pulumi.up());
  expect(back).toMatch(/continuing the standby: move to the source/);
  expect(back).not.toMatch(/as one snapshot/);
  expect([await second.done, second.output]).toEqual([
    0,
    expect.stringMatching(/taken over|nothing to prepare/),
  ]);
  await stage.expectNoWritesLost("old");

  const last = startStandby("--to", "source");
  expect([await last.done, last.output]).toEqual([0, expect.stringMatching(/the data is on the source/)]);
});

function startStandby(...args: string[]): StandbyProcess {
  const standby = new StandbyProcess(stage.pulumi, args);
  started.push(standby);
  return standby;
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
