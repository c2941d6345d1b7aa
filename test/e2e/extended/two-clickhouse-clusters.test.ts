/** Two ClickHouse clusters share the ensemble: ck1 works below `/`, and ck2 below `/second`. */
import {
  CLICKHOUSE_SERVICE,
  METRIKA_XML,
  queryClickHouse,
  waitForWritableTables,
} from "../../lab/clickhouse";
import { listScenarioHosts } from "../../lab/layout";
import { buildInitOptions } from "../../lab/stack-config";
import { withZooKeeperSession } from "../direct/tree";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "clickhouse", systemd: true, znodes: 50 });

beforeAll(async () => {
  const ck2 = listScenarioHosts("clickhouse").filter(({ name }) => name === "ck2");
  const addRoot = `text=$(sed 's,</zookeeper-servers>,<root>/second</root>&,' "$1") && echo "$text" > "$1"`;
  await queryClickHouse(ck2[0]!, "DROP DATABASE lab SYNC");
  await withZooKeeperSession(stage.lab.inventory.old, (session) => session.create("/second", ""));
  await stage.lab.host("ck2").exec(["sh", "-c", addRoot, "sh", METRIKA_XML]);
  await stage.lab.host("ck2").exec([CLICKHOUSE_SERVICE, "restart"]);
  await waitForWritableTables(ck2);
  await queryClickHouse(
    ck2[0]!,
    "CREATE TABLE own (id UInt8) ENGINE = ReplicatedMergeTree('/own', 'ck2') ORDER BY id",
  );
});

test("the preview refuses one consumer for both", async () => {
  stage.configure();
  const { code, output } = await stage.pulumi.preview();
  expect(code).not.toBe(0);
  expect(output).toMatch(/\/ on ck1 and \/second on ck2.*\[consumer-mixes-clusters\]/);
});

test("init writes a consumer for each, and both are migrated", async () => {
  stage.pulumi.configure({ reports: undefined });
  const { stdout } = await stage.runCli(
    "init",
    ...buildInitOptions(stage.lab.inventory),
    "--accept-host-keys",
  );
  expect(stdout).toContain("Consumers: clickhouse, clickhouse-2");
  expectSuccess(await stage.pulumi.run(["config", "set", "reports", stage.pulumi.reports]));
  expectSuccess(await stage.pulumi.preview());
  expect(await stage.readPlan()).toMatch(/Checked later .*ClickHouse's canary table/);
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
});
