/** A dead majority is replaced while ClickHouse uses the ensemble, with the real Pulumi CLI. */
import { SessionExpired } from "../../../core/zookeeper/protocol/client/errors";
import { queryClickHouse } from "../../lab/clickhouse";
import { sendLabFourLetterWord } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { readLossTokens } from "../../loss-tokens";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { buildHostsArg, queryMembers } from "../harness/members";
import { InsertedRows, takeLock } from "../harness/older-data";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "clickhouse-spares", znodes: 0, systemd: true });
const rows = new InsertedRows(() => stage.clickhouse);
const DEAD = ["zk-new1", "zk-new2"];
let members = [...DEAD, "zk-new3"];

function configure(target: object = {}, { finalized = true, user = "default" } = {}): void {
  stage.configure((config) => {
    for (const consumer of Object.values(config["consumers"] as Record<string, { query?: object }>))
      consumer.query = { ...consumer.query, user };
    Object.assign(config["target"] as object, { hosts: buildHostsArg(stage.lab, members) }, target);
    Object.assign(config["ssh"] as object, { dialErrorLimit: 1 });
    Object.assign(config, { finalized, options: { ...config.options, rehearseRollback: false } });
  });
}

test("two dead hosts of three are replaced with consent, and ClickHouse keeps every row", async () => {
  for (const finalized of [false, true]) {
    configure({}, { finalized });
    expectSuccess(await stage.pulumi.up());
  }
  await rows.insertAndMerge(10);
  for (const host of stage.clickhouse)
    for (const sql of ["CREATE USER IF NOT EXISTS reader", "GRANT SELECT, SHOW ON *.* TO reader"])
      await queryClickHouse(host, sql);
  const buffer = "CREATE TABLE lab.buffer AS lab.events ENGINE = Buffer(lab, events, 1, 9, 99, 9, 99, 9, 99)";
  await queryClickHouse(stage.clickhouse[1]!, buffer);
  await rows.insertUnreplicated(2);
  const reconnect = await takeLock(stage.new[2]!, "/lock");
  await Promise.all(DEAD.map((name) => stage.lab.host(name).kill()));
  members = ["zk-new3", "app1", "app2"];

  configure();
  const refusal = expectRefusal(await stage.pulumi.preview());
  expect(refusal).toContain("[dead-majority]");
  const acceptLoss = readLossTokens(refusal);
  configure({ acceptLoss }, { user: "reader" });
  const unprepared = expectRefusal(await stage.pulumi.preview());
  for (const code of ["[clickhouse-rebuild-not-granted]", "[clickhouse-buffer-attached]"])
    expect(unprepared).toContain(code);
  await queryClickHouse(stage.clickhouse[1]!, "DETACH TABLE lab.buffer PERMANENTLY");
  configure({ acceptLoss });
  expect(expectSuccess(await stage.pulumi.up())).toContain("rebuilt 3 tables with 14 rows");

  await expect(reconnect(stage.new[2]!)).rejects.toThrow(SessionExpired);
  await rows.insertAndMerge(5);
  await rows.expectOnEveryReplica();
});

test("when the two return, they do not disturb the members, status is critical, and up disables them", async () => {
  const before = await queryMembers(stage.lab, members);
  await Promise.all(DEAD.map((name) => stage.lab.host(name).start()));
  for (const name of DEAD)
    await pollUntil(
      `${name} runs`,
      async () => void (await sendLabFourLetterWord(stage.lab.host(name).spec, "srvr")),
    );
  expect(await stage.runCli("status")).toMatchObject({
    code: 2,
    stdout: expect.stringContaining("former member"),
  });
  await rows.insertAndMerge(1);

  configure();
  expect(expectSuccess(await stage.pulumi.up())).toContain("the former member is stopped and disabled");

  expect((await queryMembers(stage.lab, DEAD)).filter(({ mode }) => mode)).toEqual([]);
  expect(await queryMembers(stage.lab, members)).toEqual(before);
});
