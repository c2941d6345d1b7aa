/** A dead majority is replaced, and a backup restored, while ClickHouse uses the ensemble. With the real Pulumi CLI. */
import { join } from "node:path";
import { SessionExpired } from "../../../core/zookeeper/protocol/client/errors";
import { queryClickHouse } from "../../lab/clickhouse";
import { sendLabFourLetterWord } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { buildHostsArg, queryMembers } from "../harness/members";
import { InsertedRows, takeLock } from "../harness/older-data";
import { useStage } from "../harness/stage";
import { readLossTokens } from "../../loss-tokens";

const stage = useStage({ scenario: "clickhouse-spares", znodes: 0, systemd: true });
const rows = new InsertedRows(() => stage.clickhouse);
const DEAD = ["zk-new1", "zk-new2"];
let members = [...DEAD, "zk-new3"];

function configure(target: object = {}, finalized = true): void {
  stage.configure((config) => {
    Object.assign(config["target"] as object, { hosts: buildHostsArg(stage.lab, members) }, target);
    Object.assign(config["ssh"] as object, { dialErrorLimit: 1 });
    Object.assign(config, { finalized, options: { ...config.options, rehearseRollback: false } });
  });
}

test("two dead hosts of three are replaced with consent, and ClickHouse keeps every row", async () => {
  for (const finalized of [false, true]) {
    configure({}, finalized);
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

test("a restore that is killed during the rebuild is finished even without its argument, and keeps later rows", async () => {
  const path = join(stage.pulumi.folder, "backup.snapshot");
  const sha256 = /SHA-256 +(\w+)/.exec((await stage.runCli("backup", path)).stdout)?.[1];
  await rows.insertAndMerge(10);

  configure({ restoreFrom: { path, sha256, replaceData: true } });
  const up = stage.pulumi.start(["up", "--yes", "--skip-preview"]);
  await waitForTables("detached", (count) => count === 0);
  await waitForTables("attached again", (count) => count > 0);
  up.end();
  await up.done;
  expectSuccess(await stage.pulumi.run(["cancel", "--yes"]));
  expect((await stage.runCli("status")).stdout).toContain("await their rebuild");

  configure();
  expect(expectSuccess(await stage.pulumi.up())).toContain("rebuilt 3 tables with 30 rows");

  await rows.insertAndMerge(15);
  await rows.expectOnEveryReplica();
  expect((await stage.runCli("status")).code).toBe(0);
});

function waitForTables(state: string, isReached: (count: number) => boolean): Promise<void> {
  const sql = "SELECT count() FROM system.replicas WHERE database = 'lab'";
  return pollUntil(
    `the tables are ${state}`,
    async () => {
      const count = Number(await queryClickHouse(stage.clickhouse[0]!, sql));
      return isReached(count) ? undefined : `${count} tables`;
    },
    300_000,
  );
}
