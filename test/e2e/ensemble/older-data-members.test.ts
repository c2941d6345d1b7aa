/** A dead majority is replaced while ClickHouse uses the ensemble, with the real Pulumi CLI. */
import { SessionExpired } from "../../../core/zookeeper/protocol/client/errors";
import { readLossTokens } from "../../loss-tokens";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { buildHostsArg } from "../harness/members";
import { InsertedRows, takeLock } from "../harness/older-data";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "clickhouse-spares", znodes: 0, systemd: true });
const rows = new InsertedRows(() => stage.clickhouse);
const DEAD = ["zk-new1", "zk-new2"];
let members = [...DEAD, "zk-new3"];

function configure(target: object = {}, { finalized = true } = {}): void {
  stage.configure((config) => {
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
  await rows.insertUnreplicated(2);
  const reconnect = await takeLock(stage.new[2]!, "/lock");
  await Promise.all(DEAD.map((name) => stage.lab.host(name).kill()));
  members = ["zk-new3", "app1", "app2"];

  configure();
  const refusal = expectRefusal(await stage.pulumi.preview());
  expect(refusal).toContain("[dead-majority]");
  configure({ acceptLoss: readLossTokens(refusal) });
  expect(expectSuccess(await stage.pulumi.up())).toContain("rebuilt 3 tables with 14 rows");

  await expect(reconnect(stage.new[2]!)).rejects.toThrow(SessionExpired);
  await rows.insertAndMerge(5);
  await rows.expectOnEveryReplica();
});
