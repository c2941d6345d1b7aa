/** A rollback without the target's disks, with the real Pulumi CLI. ClickHouse must keep every row. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SessionExpired } from "../../../core/zookeeper/protocol/client/errors";
import { queryClickHouse, queryConnectedZooKeeper } from "../../lab/clickhouse";
import { pollUntil } from "../../lab/wait";
import { createZnodes } from "../direct/tree";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { queryMembers } from "../harness/members";
import { InsertedRows, takeLock } from "../harness/older-data";
import { useStage } from "../harness/stage";
import { readLossTokens } from "../../loss-tokens";

const stage = useStage({ znodes: 0, systemd: true });
const rows = new InsertedRows(() => stage.clickhouse);
const directory = mkdtempSync(join(tmpdir(), "backups-"));
afterAll(() => rmSync(directory, { recursive: true }));

async function backUp(name: string, ...options: string[]) {
  const { code, stdout, stderr } = await stage.runCli("backup", join(directory, name), ...options);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  return { side: /of the (\w+)/.exec(stdout)?.[1], znodes: Number(/Znodes +(\d+)/.exec(stdout)?.[1]) };
}

function configureRollback(acceptLoss?: string[], user = "default"): void {
  stage.configure((config) => {
    Object.assign(config, { active: "source", options: { ...config.options, acceptLoss } });
    Object.assign(config["ssh"] as object, { dialErrorLimit: 1 });
    for (const consumer of Object.values(config["consumers"] as Record<string, { query?: object }>))
      consumer.query = { ...consumer.query, user };
  });
}

test("a backup reads the active side, or the stopped source although its addresses lead to the target", async () => {
  await rows.insertAndMerge(30);
  stage.configure((config) => (config.options["rehearseRollback"] = false));
  expectSuccess(await stage.pulumi.up());
  await createZnodes(stage.lab.inventory.new, "/later", 200);

  const [active, source] = [await backUp("active"), await backUp("source", "--side", "source")];

  expect([active.side, source.side]).toEqual(["target", "source"]);
  expect(source.znodes).toBeGreaterThan(100);
  expect(active.znodes - source.znodes).toBeGreaterThan(100);
});

test("the rollback expires the target's clients, and keeps every row, even those of only one replica", async () => {
  await rows.insertAndMerge(10);
  for (const host of stage.clickhouse)
    for (const sql of ["CREATE USER IF NOT EXISTS reader", "GRANT SELECT, SHOW ON *.* TO reader"])
      await queryClickHouse(host, sql);
  const buffer = "CREATE TABLE lab.buffer AS lab.events ENGINE = Buffer(lab, events, 1, 9, 99, 9, 99, 9, 99)";
  await queryClickHouse(stage.clickhouse[1]!, buffer);
  await rows.insertUnreplicated(2);
  const reconnect = await takeLock(stage.new[0]!, "/lock");
  await Promise.all(stage.new.map(({ name }) => stage.lab.host(name).kill()));

  configureRollback();
  const tokens = readLossTokens(expectRefusal(await stage.pulumi.preview()));
  configureRollback(tokens, "reader");
  const refusal = expectRefusal(await stage.pulumi.preview());
  expect(refusal).toContain("[clickhouse-rebuild-not-granted]");
  expect(refusal).toContain("[clickhouse-buffer-attached]");
  await queryClickHouse(stage.clickhouse[1]!, "DETACH TABLE lab.buffer PERMANENTLY");
  configureRollback(tokens);
  const output = expectSuccess(await stage.pulumi.up());

  expect(output).toContain("rebuilt 3 tables with 44 rows");
  expect(output).toMatch(/DONE +the source is active/);
  await expect(reconnect(stage.old[0]!)).rejects.toThrow(SessionExpired);
  await rows.insertAndMerge(15);
  await rows.expectOnEveryReplica();
});

test("when the target returns, ClickHouse stays on the source, status is critical, and up disables it", async () => {
  const names = stage.new.map(({ name }) => name);
  await Promise.all(names.map((name) => stage.lab.host(name).start()));
  // After a power cut, the first attempt of 3.7.1 to sync may last until initLimit.
  const observe = async () =>
    (await queryMembers(stage.lab, names)).some(({ mode }) => mode) ? undefined : "no leader";
  await pollUntil("the target serves", observe, 240_000);
  expect(await stage.runCli("status")).toMatchObject({
    code: 2,
    stdout: expect.stringContaining("serving a stale copy"),
  });
  await rows.insertAndMerge(1);
  const [connected] = (await queryConnectedZooKeeper(stage.clickhouse[0]!)).split(":");
  expect(stage.old.map(({ address }) => address)).toContain(connected);

  expectSuccess(await stage.pulumi.up());

  expect((await queryMembers(stage.lab, names)).filter(({ mode }) => mode)).toEqual([]);
  await rows.expectOnEveryReplica();
});
