/**
 * Tests the default strategy, which replicates live where possible, in both directions and under load. After the
 * migration, `npx pulumi-zookeeper standby` replicates the target to the source, so that the rollback begins at the
 * fence.
 */
import { RESERVED_ADDRESS } from "../../core/zookeeper/protocol/srvr";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import type { LabHost } from "../lab/host";
import { getCheckoutDir, ZK_CLIENT_PORT } from "../lab/layout";
import { STACK_NAME } from "../lab/stack-config";
import type { Load } from "../lab/load/process";
import { pollUntil } from "../lab/wait";
import { withFailingFirewallTools } from "./direct/faults";
import { expectSuccess } from "./harness/expect";
import { useStage } from "./harness/stage";

const stage = useStage({ targetVersion: "3.9.4", metrics: true });
const setActiveSide = (active: "source" | "target") =>
  stage.configure((config) => (config["active"] = active), { withLoad: true });
beforeAll(() => setActiveSide("target"));

let load: Load;
const started: ChildProcess[] = [];
afterEach(() => started.splice(0).forEach((child) => child.kill("SIGKILL")));

test("if a host has no firewall, the preview says that the data will move by snapshot", async () => {
  const preview = await withFailingFirewallTools(stage.lab.host("zk-old2"), () => stage.pulumi.preview());
  expect(expectSuccess(preview)).toMatch(
    /Warning +by snapshot, with a longer pause than live, because of zk-old2: /,
  );
});

test("a live migration loses no acknowledged write", async () => {
  // Without a new preview, `up` would stick to the previous test's preview and move by snapshot.
  expect(expectSuccess(await stage.pulumi.preview())).not.toContain("by snapshot");
  load = await stage.startLoad();
  await load.waitForWrites();
  const upOutput = expectSuccess(await stage.pulumi.up());
  expect(upOutput).toMatch(/replicate from zk-old\d until caught up/);
  expect(upOutput).toMatch(/\d+ transactions came out the same; \d+ sessions ended/);
  await stage.expectNoWritesLost("new");
  const { writePauseSeconds } = await stage.pulumi.outputs();
  console.log(`writes were paused, in seconds: ${JSON.stringify(writePauseSeconds)}`);
});

test("standby keeps the rollback ready, even after a kill, and the rollback then begins at the fence", async () => {
  const first = startStandby();
  await waitForOutput(first, READY);
  first.child.kill("SIGKILL");
  await load.waitForWrites();
  const second = startStandby();
  await waitForOutput(second, READY);
  expect(second.output).toMatch(/resuming: move to the source/);
  expect(expectSuccess(await stage.pulumi.preview())).toMatch(/\d+ unchanged/);
  await rebootHostAndWaitForStandby("zk-old2");

  setActiveSide("source");
  const back = expectSuccess(await stage.pulumi.up());
  expect(back).toMatch(/resuming: move to the source/);
  expect(back).not.toMatch(/into one snapshot/);
  expect([await second.done, second.output]).toEqual([
    1,
    expect.stringMatching(/another one may have begun/),
  ]);
  await stage.expectNoWritesLost("old");

  const last = startStandby();
  expect([await last.done, last.output]).toEqual([0, expect.stringMatching(/the data is on the source/)]);
});

/** Starts `pulumi-zookeeper standby` in a child process, and collects its output. */
function startStandby() {
  const cli = join(getCheckoutDir(), "dist/cli/pulumi-zookeeper.js");
  const env = { ...process.env, ...stage.pulumi.env };
  const child = spawn(process.execPath, [cli, "standby", "--stack", STACK_NAME], {
    cwd: getCheckoutDir(),
    env,
  });
  started.push(child);
  const run = { child, output: "", done: once(child, "exit").then(([code]: unknown[]) => code) };
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (text: string) => (run.output += text));
  return run;
}

function waitForOutput(run: { readonly output: string }, pattern: RegExp): Promise<void> {
  const checkOutputForPattern = async () =>
    pattern.test(run.output) ? undefined : `it has printed:\n${run.output}`;
  return pollUntil(`standby prints ${pattern}`, checkOutputForPattern, 180_000);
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
  const { stdout } = await host.exec(["bash", "-c", SRVR_COMMAND]);
  return code === 0 && stdout.includes("Mode: ") ? undefined : `nft ended with ${code}, srvr says ${stdout}`;
}

const CHECK_PORT_CLOSED_COMMAND = `nft list table inet pulumi_zookeeper_${ZK_CLIENT_PORT}`;
const SRVR_COMMAND = `exec 3<>/dev/tcp/${RESERVED_ADDRESS}/${ZK_CLIENT_PORT} && echo srvr >&3 && cat <&3`;

const READY = /ready: the source follows/;
