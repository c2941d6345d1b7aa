/** Backups are restored beside a real ClickHouse that the stack does not declare, with the real Pulumi CLI. */
import { join } from "node:path";
import { queryClickHouse } from "../../lab/clickhouse";
import { readLossTokens } from "../../loss-tokens";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { InsertedRows } from "../harness/older-data";
import { useStage } from "../harness/stage";

const stage = useStage({ znodes: 0, systemd: true });
const rows = new InsertedRows(() => stage.clickhouse);
let backup: { readonly path: string; readonly sha256?: string };

interface Stack {
  readonly isDeclared?: boolean;
  readonly hasSource?: boolean;
  readonly attempt?: number;
  readonly acceptLoss?: readonly string[];
}

/** The migration has never heard of the consumer `late`. */
function configureRestore({ isDeclared = false, hasSource = true, attempt, acceptLoss }: Stack): void {
  stage.configure((config) => {
    const { clickhouse } = config["consumers"] as { clickhouse: object };
    const restoreFrom = attempt === undefined ? undefined : { ...backup, replaceData: true, attempt };
    Object.assign(config["target"] as object, { restoreFrom, acceptLoss });
    Object.assign(config, { finalized: true, consumers: isDeclared ? { late: clickhouse } : {} });
    if (!hasSource) for (const key of ["source", "options"]) delete config[key];
  });
}

async function readRefusal(stack: Stack): Promise<string> {
  configureRestore(stack);
  return expectRefusal(await stage.pulumi.preview());
}

test("after finalizing, a restore is refused until ClickHouse is declared, and then keeps every row", async () => {
  for (const finalized of [false, true]) {
    stage.configure((config) => Object.assign(config, { finalized }), { rehearses: false });
    expectSuccess(await stage.pulumi.up());
  }
  await rows.insertAndMerge(3);
  const path = join(stage.pulumi.reports, "backup.snapshot");
  backup = { path, sha256: /SHA-256 +(\w+)/.exec((await stage.runCli("backup", path)).stdout)?.[1] };
  await rows.insertAndMerge(5);

  const acceptLoss = readLossTokens(await readRefusal({ attempt: 1 }));
  expect(await readRefusal({ attempt: 1, acceptLoss })).toContain("[undeclared-clickhouse-attached]");

  configureRestore({ isDeclared: true, attempt: 1, acceptLoss });
  expect(expectSuccess(await stage.pulumi.up())).toContain("rebuilt 3 tables with 8 rows");
  await rows.insertAndMerge(5);
  await rows.expectOnEveryReplica();
});

test("in a stack with only a target, tables that are detached and vouched for are rebuilt as the guide says", async () => {
  configureRestore({ hasSource: false });
  expectSuccess(await stage.pulumi.up());
  const restore = { hasSource: false, attempt: 2 };
  const acceptLoss = readLossTokens(await readRefusal(restore));
  const replicas = [];
  for (const host of stage.clickhouse) {
    const tables = await queryClickHouse(
      host,
      "SELECT table, zookeeper_path, replica_name FROM system.replicas",
    );
    for (const [table, path, name] of tables.split("\n").map((line) => line.split("\t")))
      replicas.push({ host, table: `lab.${table}`, path, name });
  }
  const [last, ...others] = replicas;
  for (const { host, table } of others) await queryClickHouse(host, `DETACH TABLE ${table} PERMANENTLY`);
  expect(await readRefusal({ ...restore, acceptLoss })).toContain("[undeclared-clickhouse-attached]");

  await queryClickHouse(last!.host, `DETACH TABLE ${last!.table} PERMANENTLY`);
  const refusal = await readRefusal({ ...restore, acceptLoss });
  expect(refusal).toContain("[undeclared-clickhouse-unconfirmed]");
  // A declared server is recognized although it shows no table, so only the loss itself needs a token.
  configureRestore({ ...restore, acceptLoss, isDeclared: true });
  expectSuccess(await stage.pulumi.preview());

  configureRestore({ ...restore, acceptLoss: [...acceptLoss, ...readLossTokens(refusal)] });
  expectSuccess(await stage.pulumi.up());
  for (const { host, path, name } of replicas)
    await queryClickHouse(host, `SYSTEM DROP REPLICA '${name}' FROM ZKPATH '${path}'`);
  for (const { host, table } of replicas)
    for (const statement of ["ATTACH TABLE", "SYSTEM RESTORE REPLICA", "SYSTEM START REPLICATION QUEUES"])
      await queryClickHouse(host, `${statement} ${table}`);
  await rows.insertAndMerge(5);
  await rows.expectOnEveryReplica();
});
