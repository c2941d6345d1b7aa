/**
 * An ensemble without a migration, with the real Pulumi CLI: an upgrade to 3.9, a backup, a restore, an adoption, and a
 * second stack that migrates it away. Each test continues from the state that the previous test left.
 */
import { appendFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { stringify } from "yaml";
import { RECOMMENDED_VERSION } from "../../../core/zookeeper/config/releases";
import { SessionExpired } from "../../../core/zookeeper/protocol/client/errors";
import { formatEnableCommand } from "../../../core/zookeeper/server/disable";
import { SessionWriter } from "../../lab/load/session-writer";
import { STACK_CONFIG, STACK_NAME } from "../../lab/stack-config";
import { readLossTokens } from "../../loss-tokens";
import { createZnodes, readChildren, readTree, withZooKeeperSession } from "../direct/tree";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { buildHostsArg, getReleaseArgs, queryMembers, OLDER_VERSION } from "../harness/members";
import { takeLock } from "../harness/older-data";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "spares", systemd: true, znodes: 0, targetVersion: OLDER_VERSION });
const directory = mkdtempSync(join(tmpdir(), "backups-"));
afterAll(() => rmSync(directory, { recursive: true }));

function configureTarget(settings: object): void {
  stage.configure((config) => {
    for (const key of Object.keys(config)) if (!["ssh", "target"].includes(key)) delete config[key];
    Object.assign(config["target"] as object, { zooCfg: { maxSessionTimeout: 3_600_000 } }, settings);
  });
}

async function queryTarget() {
  const names = stage.new.map(({ name }) => name);
  const members = await queryMembers(stage.lab, names);
  const leader = members.find(({ mode }) => mode === "leader");
  if (!leader) throw new Error("no leader");
  return { epoch: leader.epoch, versions: members.map(({ version }) => version) };
}

let release: object;
let restoreSettings: object;

test("an upgrade takes one election, keeps the client's session and writes, and keeps the previous release", async () => {
  release = await getReleaseArgs(RECOMMENDED_VERSION);
  configureTarget({});
  expectSuccess(await stage.pulumi.up());
  const writer = await SessionWriter.start(stage.lab.inventory.new, { keep: 5000 });
  const { epoch } = await queryTarget();

  configureTarget(release);
  const upgrade = await stage.pulumi.up();
  const written = await writer.end();

  expectSuccess(upgrade);
  expect(written).toMatchObject({ missing: [], lost: "" });
  expect(await queryTarget()).toEqual({
    epoch: epoch + 1,
    versions: stage.new.map(() => RECOMMENDED_VERSION),
  });
  const { stdout } = await stage.lab
    .host("zk-new1")
    .exec(["sh", "-c", "cd /opt/zookeeper && ls -d apache-*/conf/zoo.cfg*"]);
  expect(stdout.trim().split("\n")).toEqual([
    `apache-zookeeper-${OLDER_VERSION}-bin/conf/zoo.cfg.inactive`,
    `apache-zookeeper-${RECOMMENDED_VERSION}-bin/conf/zoo.cfg`,
  ]);
});

test("after a recursive delete, a restore to the moment before it has what a client listed then", async () => {
  const servers = stage.lab.inventory.new;
  const paths = await createZnodes(servers, "/app", 50);
  const listing = await readTree(servers, "/app");
  const reconnect = await takeLock(stage.new[0]!, "/lock");
  const until = new Date().toISOString();
  await withZooKeeperSession(servers, async (client) => {
    for (const path of [...paths, "/app"]) await client.remove(path);
  });

  const path = join(directory, "before.snapshot");
  const { code, stdout, stderr } = await stage.runCli("backup", path, "--until", until);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  const restoreFrom = { path, sha256: /SHA-256 +(\w+)/.exec(stdout)?.[1] };
  configureTarget({ ...release, restoreFrom });
  expect(expectRefusal(await stage.pulumi.preview())).toContain("[restore-replaces-data]");
  const replacing = { ...release, restoreFrom: { ...restoreFrom, replaceData: true } };
  configureTarget(replacing);
  const [acceptLoss] = readLossTokens(expectRefusal(await stage.pulumi.preview()));
  restoreSettings = { ...replacing, acceptLoss };
  configureTarget(restoreSettings);
  expect(expectSuccess(await stage.pulumi.up())).toContain("Older data");

  expect(await readTree(servers, "/app")).toEqual(listing);
  expect(await readChildren(servers, "/")).not.toContain("lock");
  await expect(reconnect(stage.new[1]!)).rejects.toThrow(SessionExpired);
});

test("an adoption without any record restores nothing again, and keeps the servers and their unstated settings", async () => {
  const { pulumi, lab } = stage;
  const runOnMembers = (command: string) =>
    Promise.all(stage.new.map(({ name }) => lab.host(name).exec(["sh", "-c", command])));
  const observe = async () => {
    const results = await runOnMembers(
      "pgrep -x java && cat /opt/zookeeper/*/conf/zoo.cfg /opt/zookeeper/*/conf/java.env /etc/systemd/system/zookeeper.service",
    );
    return results.map(({ stdout }) => stdout);
  };
  await createZnodes(lab.inventory.new, "/later", 1);
  const before = await observe();
  expect(before[0]).toContain("maxSessionTimeout=3600000");
  await runOnMembers("rm -r /var/lib/pulumi-zookeeper/ensemble-*");
  expectSuccess(await pulumi.run(["state", "delete", "--yes", "--force", "--all"]));

  // The heap and zoo.cfg are left out. The lab's flags name a file of classes, which an adoption does not copy.
  const { flags } = (stage.buildConfig()["target"] as { jvm: { flags?: string[] } }).jvm;
  const adopting = { ...release, takeOverFrom: "owner@unknown", zooCfg: {}, jvm: { flags } };
  configureTarget({ ...restoreSettings, ...adopting });
  expect(expectRefusal(await pulumi.up())).toContain("[restore-loses-writes]");
  configureTarget(adopting);
  expectSuccess(await pulumi.up());

  expect(await observe()).toEqual(before);
  expect(await readChildren(lab.inventory.new, "/")).toContain("later");
});

test("while a second stack has migrated the ensemble away, up starts no server that was enabled by hand", async () => {
  const { pulumi, lab } = stage;
  const name = `${STACK_NAME}-second`;
  const file = STACK_CONFIG.replace(`${STACK_NAME}.yaml`, `${name}.yaml`);
  const runInSecond = (command: string) => pulumi.run([command, "--yes", "--skip-preview", "--stack", name]);
  const { ssh, target } = stage.buildConfig() as Record<string, Record<string, object>>;
  const config = Object.entries({
    ssh,
    reports: pulumi.reports,
    source: { hosts: target!["hosts"] },
    target: { ...target, ...release, hosts: buildHostsArg(lab, ["app1"]) },
    options: { rehearseRollback: false },
  }).map(([key, value]) => [`pulumi-zookeeper:${key}`, value] as const);
  try {
    expectSuccess(await pulumi.run(["stack", "init", "--no-select", "--stack", name]));
    appendFileSync(file, stringify({ config: Object.fromEntries(config) }));
    expectSuccess(await runInSecond("up"));
    const enable = formatEnableCommand({
      dataDir: "/opt/zookeeper/data",
      dataLogDir: "/opt/zookeeper/log",
      alone: false,
    });
    for (const host of ["zk-new1", "zk-new2"])
      expect(await lab.host(host).exec(["sh", "-c", enable])).toMatchObject({ code: 0 });

    configureTarget({ ...release, jvm: { ...target!["jvm"], maxHeap: "700m" } });
    const output = expectSuccess(await pulumi.up(["--refresh"]));

    expect(output).toContain(`the stack pulumi-zookeeper/${name} has migrated their data`);
    for (const host of stage.new)
      expect(await lab.host(host.name).exec(["pgrep", "-x", "java"])).toMatchObject({ code: 1 });
    expectSuccess(await runInSecond("destroy"));
    expect(await readChildren(lab.inventory.new, "/")).toContain("app");
  } finally {
    rmSync(file, { force: true });
  }
});
