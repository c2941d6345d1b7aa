/**
 * An ensemble of 3.9 without a migration, with the real Pulumi CLI: drift, a change that fails, a backup, a restore and
 * the loss of a majority. Each test continues from the state that the previous test left.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SessionExpired } from "../../../core/zookeeper/protocol/client/errors";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { readLossTokens } from "../../loss-tokens";
import { createZnodes, readChildren, readTree, withZooKeeperSession } from "../direct/tree";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { NEWEST_VERSION } from "../harness/members";
import { takeLock } from "../harness/older-data";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "zookeeper", znodes: 0, targetVersion: NEWEST_VERSION });
const directory = mkdtempSync(join(tmpdir(), "backups-"));
afterAll(() => rmSync(directory, { recursive: true }));

function configureTarget(settings: object): void {
  stage.configure((config) => {
    for (const key of Object.keys(config)) if (!["ssh", "target"].includes(key)) delete config[key];
    Object.assign(config["target"] as object, { zooCfg: { maxSessionTimeout: 3_600_000 } }, settings);
  });
}

let restoreFrom: object;

test("status and refresh show a hand-edited zoo.cfg and a dead server, and up repairs both", async () => {
  configureTarget({});
  expectSuccess(await stage.pulumi.up());
  const zooCfg = `/opt/zookeeper/apache-zookeeper-${NEWEST_VERSION}-bin/conf/zoo.cfg`;
  const [edited, dead] = [stage.lab.host("zk-new1"), stage.lab.host("zk-new2")];
  const original = String(edited.readFile(zooCfg));
  await edited.exec(["sed", "-i", "s/^tickTime=.*/tickTime=3000/", zooCfg]);
  expect(await stage.runCli("status")).toMatchObject({ code: 1, stdout: expect.stringContaining(zooCfg) });
  await dead.exec(["pkill", "-KILL", "-f", "QuorumPeerMain"]);

  const shown = expectSuccess(await stage.pulumi.refresh(["--diff"]));
  expect(shown).toContain(`${edited.name}: ${zooCfg}`);
  expect(shown).toContain(`${dead.name}: not running`);
  expectSuccess(await stage.pulumi.up());
  expect(String(edited.readFile(zooCfg))).toBe(original);
  await waitForLabQuorum(stage.new);
});

test("a server that does not start with a new setting gets its previous files back", async () => {
  configureTarget({ zooCfg: { peerType: "unknown" } });
  expect(expectRefusal(await stage.pulumi.up())).toMatch(
    /Unrecognised peertype.*has its previous files back/s,
  );
  await waitForLabQuorum(stage.new);
  configureTarget({});
  expectSuccess(await stage.pulumi.up());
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
  restoreFrom = { path, sha256: /SHA-256 +(\w+)/.exec(stdout)?.[1] };
  configureTarget({ restoreFrom });
  expect(expectRefusal(await stage.pulumi.preview())).toContain("[restore-replaces-data]");
  restoreFrom = { ...restoreFrom, replaceData: true };
  configureTarget({ restoreFrom });
  expect(expectSuccess(await stage.pulumi.up())).toContain("Older data");

  expect(await readTree(servers, "/app")).toEqual(listing);
  expect(await readChildren(servers, "/")).not.toContain("lock");
  await expect(reconnect(stage.new[1]!)).rejects.toThrow(SessionExpired);
});

test("after two members have lost their disks, no lock survives, and the backup is not restored again", async () => {
  const servers = stage.lab.inventory.new;
  await createZnodes(servers, "/later", 1);
  const reconnect = await takeLock(stage.new[2]!, "/lock");
  for (const { name } of stage.new)
    await stage.lab.host(name).exec(["pkill", "-KILL", "-f", "QuorumPeerMain"]);
  for (const { name } of stage.new.slice(0, 2))
    await stage.lab.host(name).exec(["sh", "-c", `rm -rf ${ZK_DATA_DIR}/* ${ZK_DATA_LOG_DIR}/*`]);

  const acceptLoss = readLossTokens(expectRefusal(await stage.pulumi.preview(["--refresh"])));
  configureTarget({ restoreFrom, acceptLoss });
  expectSuccess(await stage.pulumi.up());

  expect((await readChildren(servers, "/")).sort()).toEqual(["app", "later", "zookeeper"]);
  await expect(reconnect(stage.new[2]!)).rejects.toThrow(SessionExpired);
});

test("empty hosts are installed with the backup's data", async () => {
  configureTarget({ removeData: true });
  expectSuccess(await stage.pulumi.up());
  expectSuccess(await stage.pulumi.destroy());

  configureTarget({ restoreFrom: { ...restoreFrom, replaceData: false, attempt: 2 } });
  expectSuccess(await stage.pulumi.up());

  expect((await readChildren(stage.lab.inventory.new, "/")).sort()).toEqual(["app", "zookeeper"]);
});
