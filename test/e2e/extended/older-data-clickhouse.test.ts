/** A rollback without the target's disks, with the real Pulumi CLI. ClickHouse must keep every row. */
import { SessionExpired } from "../../../core/zookeeper/protocol/client/errors";
import { queryClickHouse } from "../../lab/clickhouse";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { detachReplicatedTables, takeLock } from "../harness/older-data";
import { useStage } from "../harness/stage";

const stage = useStage({ znodes: 0 });

async function insertRows(first: number, count: number): Promise<void> {
  for (let id = first; id < first + count; id++)
    await queryClickHouse(stage.clickhouse[0]!, `INSERT INTO lab.events (id) VALUES (${id})`);
  await queryClickHouse(stage.clickhouse[0]!, "OPTIMIZE TABLE lab.events FINAL");
}

test("the rollback waits until the tables are detached, expires the target's clients, and loses no row", async () => {
  await insertRows(0, 30);
  stage.configure((config) => (config.options["rehearseRollback"] = false));
  expectSuccess(await stage.pulumi.up());
  await insertRows(100, 10);
  const reconnect = await takeLock(stage.new[0]!, "/lock");
  await Promise.all(stage.new.map(({ name }) => stage.lab.host(name).kill()));
  stage.configure((config) => {
    Object.assign(config, { active: "source", options: { ...config.options, acceptDataLoss: true } });
    Object.assign(config["ssh"] as object, { dialErrorLimit: 1 });
  });

  expect(expectRefusal(await stage.pulumi.preview())).toContain("[clickhouse-tables-attached]");
  const rebuildTables = await detachReplicatedTables(stage.clickhouse);
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the source is active/);

  await expect(reconnect(stage.old[0]!)).rejects.toThrow(SessionExpired);
  await rebuildTables();
  await insertRows(200, 15);
  for (const host of stage.clickhouse) {
    await queryClickHouse(host, "SYSTEM SYNC REPLICA lab.events");
    expect(await queryClickHouse(host, "SELECT count(), uniqExact(id) FROM lab.events")).toBe("55\t55");
  }
});
