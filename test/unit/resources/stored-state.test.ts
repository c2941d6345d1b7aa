/**
 * A stack's state outlives the version that wrote it, and must still be destroyed. So we can read the arguments in it,
 * find its folders on the hosts under the same names, and still have the provider that it names.
 *
 * The state has schema 1. It was exported after a `pulumi up` on the lab (scenario `full`). Plans, reports and the
 * provider's text are left out, the types are those of 0.2.0, and a word replaces the decrypted private key.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { readArgs, refuseNewerState, type Properties } from "../../../core/resources/lifecycle";
import { migration } from "../../../core/resources/migration";
import { repoint } from "../../../core/resources/repoint";
import { ensembleId, migrationId } from "../../../core/migration/args";
import { migrationSchema, repointSchema } from "../../../core/migration/schema";
import { ensembleSchema } from "../../../core/zookeeper/args";

interface Recorded {
  readonly type: string;
  readonly id: string;
  readonly outputs: Properties;
}

const recorded = JSON.parse(
  readFileSync(join(__dirname, "recorded/state-schema-1.json"), "utf8"),
) as readonly Recorded[];
const find = (type: string) => recorded.filter((one) => one.type.endsWith(`:${type}`));

test("every resource is of a schema that this version knows", () => {
  for (const { outputs } of recorded) expect(() => refuseNewerState(outputs)).not.toThrow();
  expect(recorded.map(({ outputs }) => outputs["schemaVersion"])).toEqual([1, 1, 1, 1]);
});

test("ensemble and migration are found on the hosts under the names that they were given", () => {
  const [installed] = find("ZooKeeperEnsemble");
  const [moved] = find("ZkDataMigration");
  expect(ensembleId(readArgs(ensembleSchema, installed?.outputs ?? {}))).toBe(installed?.id);
  expect(migrationId(readArgs(migrationSchema, moved?.outputs ?? {}))).toBe(moved?.id);
  for (const { id, outputs } of find("ConsumerRepoint")) {
    const { consumer, migration } = readArgs(repointSchema, outputs);
    expect(`${migrationId(migration)}-${consumer.name}`).toBe(id);
  }
});

test("it is deleted: repointings touch no host, and nor does a migration whose rollback is closed", async () => {
  for (const { id, outputs } of find("ConsumerRepoint")) await repoint.delete(id, outputs);
  for (const { id, outputs } of find("ZkDataMigration"))
    await migration.delete(id, { ...outputs, finalized: true });
});

test("what the state calls by name is there: the entry point of the package, and its exports", () => {
  const { exports } = JSON.parse(readFileSync(join(__dirname, "../../../package.json"), "utf8")) as {
    exports: Record<string, unknown>;
  };
  expect(exports).toHaveProperty(["./dist/providers/server"]);
  const server = readFileSync(join(__dirname, "../../../providers/server.ts"), "utf8");
  for (const name of ["ensemble", "migration", "repoint"]) expect(server).toContain(`export const ${name} =`);
});

test("state of a newer version is refused", () => {
  expect(() => refuseNewerState({ schemaVersion: 2 })).toThrow(
    "Nothing was changed. Install the newer version.",
  );
});
