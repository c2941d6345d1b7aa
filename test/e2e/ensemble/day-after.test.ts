/**
 * The day after a migration, with the real Pulumi CLI: its stack goes on with only the ensemble and its monitoring. An old host
 * receives the monitoring's files, and a real promtool checks each delivery there. No Prometheus runs; `monitoring.test.ts` has one.
 * Each test continues from the state that the previous test left.
 */
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findAssets } from "../../lab/assets";
import { createZnodes, readChildren } from "../direct/tree";
import { expectSuccess } from "../harness/expect";
import { buildHostsArg } from "../harness/members";
import { useStage } from "../harness/stage";

const PROMETHEUS_HOST = "zk-old1";
const PROMTOOL = "/usr/local/bin/promtool";
const DIRECTORY = "/etc/prometheus/zookeeper";
const CONFIG = `${DIRECTORY}/prometheus.yml`;

const stage = useStage({ scenario: "zookeeper", znodes: 0, metrics: true });
const files = mkdtempSync(join(tmpdir(), "monitoring-"));
afterAll(() => rmSync(files, { recursive: true }));

function configure(state: "migrated" | "finalized" | "without a source", zooCfg: object = {}): void {
  stage.configure(
    (config) => {
      if (state === "finalized") config["finalized"] = true;
      if (state === "without a source")
        for (const key of Object.keys(config)) if (!["ssh", "target"].includes(key)) delete config[key];
      Object.assign(config["target"] as object, { zooCfg });
      config["onCall"] = [{ name: "Ada" }];
      const host = buildHostsArg(stage.lab, [PROMETHEUS_HOST]);
      config["monitoring"] = { host, config: CONFIG, promtool: PROMTOOL, reload: ["true"], files };
    },
    { rehearses: false },
  );
}

async function runOnHost(name: string, command: string): Promise<string> {
  const { code, stdout, stderr } = await stage.lab.host(name).exec(["sh", "-c", command]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  return stdout;
}

/** Returns the configuration, the rules and the targets, once promtool has accepted them. */
async function readCheckedFiles(): Promise<string> {
  expect(await runOnHost(PROMETHEUS_HOST, `${PROMTOOL} check config ${CONFIG}`)).toMatch(/\d+ rules found/);
  return runOnHost(PROMETHEUS_HOST, `cd ${DIRECTORY} && cat prometheus.yml rules/* targets/*`);
}

async function listServerPids(): Promise<string[]> {
  const outputs = await Promise.all(stage.new.map(({ name }) => runOnHost(name, "pgrep -x java || true")));
  return outputs.filter((output) => output !== "");
}

test("removing a finalized migration changes neither a server nor a file of the monitoring", async () => {
  const promtool = join(findAssets().labPackages, "monitoring/usr/bin/promtool");
  copyFileSync(promtool, stage.lab.host(PROMETHEUS_HOST).toMachinePath(PROMTOOL));
  await createZnodes(stage.lab.inventory.old, "/app", 1);
  configure("migrated");
  expectSuccess(await stage.pulumi.up());
  expect(await readCheckedFiles()).toContain("ensemble: zk-old");
  configure("finalized");
  expectSuccess(await stage.pulumi.up());
  const before = [await readCheckedFiles(), await listServerPids()];

  configure("without a source");
  const output = expectSuccess(await stage.pulumi.up());

  expect(output).toContain("pulumi destroy stops and uninstalls it");
  expect(output).toMatch(/zookeeper-monitoring updated/);
  expect([await readCheckedFiles(), await listServerPids()]).toEqual(before);
});

test("test-alert adds a rule that names who is on call", async () => {
  const { code, stdout, stderr } = await stage.runCli("test-alert");
  expect({ code, stdout, stderr }).toMatchObject({ code: 0, stdout: expect.stringContaining("fires until") });
  expect(await readCheckedFiles()).toMatch(/alert: ZooKeeperTestAlert[^]*on_call: Ada/);
});

test("a refresh names a hand edit, and prints no plan", async () => {
  await runOnHost("zk-new2", 'echo snapCount=5000 >>"$(ls /opt/zookeeper/*/conf/zoo.cfg)"');
  const output = expectSuccess(await stage.pulumi.run(["refresh", "--yes", "--skip-preview"]));
  expect(output).toContain("zoo.cfg was changed");
  expect(output).toContain("1 updated");
  expect(output).not.toMatch(/Restart|Disconnects/);
});

test("a change of settings reaches the servers and the alerts", async () => {
  configure("without a source", { maxClientCnxns: 500 });
  const output = expectSuccess(await stage.pulumi.up());
  expect(output).toContain("change the servers");
  expect(output).not.toContain("install the servers");
  expect(await runOnHost("zk-new2", "cat /opt/zookeeper/*/conf/zoo.cfg")).toContain("maxClientCnxns=500");
  expect(await readCheckedFiles()).toContain("maxClientCnxns allows 500");
  expect(await readChildren(stage.lab.inventory.new, "/")).toContain("app");
});

test("destroy uninstalls the ensemble, and leaves Prometheus nothing to scrape", async () => {
  expectSuccess(await stage.pulumi.destroy());
  expect(await listServerPids()).toEqual([]);
  expect(await runOnHost("zk-new1", "ls /opt/zookeeper /var/lib/pulumi-zookeeper")).not.toMatch(
    /apache|finalized/,
  );
  expect(await readCheckedFiles()).not.toContain("ensemble: zk-new");
});
