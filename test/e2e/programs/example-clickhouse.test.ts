/**
 * Runs examples/clickhouse, a user's own program with the three resources, under load. It also tries the resource
 * options and flags whose effect only Pulumi's engine can show. Each test continues from the state that the previous
 * test left.
 */
import { readFileSync } from "node:fs";
import { useExamples, useLabClickHouse, type Example } from "../harness/example";
import { expectRefusal } from "../harness/expect";
import { useStage } from "../harness/stage";

const UP = "up --yes --skip-preview";
const DESTROY = "destroy --yes --skip-preview";

const stage = useStage({ scenario: "clickhouse-single" });
const installExample = useExamples(stage);
let example: Example;
let original: string;
let privateKey: string;

beforeAll(async () => {
  example = await installExample("clickhouse");
  useLabClickHouse(stage, example);
  const { keyPath } = stage.lab.inventory.hosts["ck1"]!;
  privateKey = readFileSync(keyPath, "utf8");
  await example.shell.runOrThrow(`pulumi config set --secret key < ${keyPath}`);
  example.edit({
    "connection: { host }": 'connection: { host, privateKey: new pulumi.Config().requireSecret("key") }',
  });
  original = example.program;
  await stage.startLoad();
});

/** Restores the program, with these options for the migration. */
function setOptions(options: string, edits: Record<string, string> = {}): void {
  example.program = original;
  example.edit({ "});\n\nnew ConsumerRepoint": `}, ${options});\n\nnew ConsumerRepoint`, ...edits });
}

async function findMigrationUrn(): Promise<string> {
  return /urn:[^"]*:ZkDataMigration::[^"]*/.exec(await example.shell.runOrThrow("pulumi stack export"))![0];
}

test("the preview passes, and the target inherits the source's settings", async () => {
  expect(await example.preview()).toMatch(/Follow +tail -F reports\/progress\.log/);
  expect(await example.shell.runOrThrow("pulumi-zookeeper plan")).toMatch(/Inherited .*maxClientCnxns=1000/s);
});

test("--target may install the ensemble alone, but not move the data without its consumers", async () => {
  setOptions("{}");
  await example.succeed(`${UP} --target '**:ZooKeeperEnsemble::new'`);
  const refusal = expectRefusal(await example.run("preview --target '**:ZkDataMigration::data'"));
  expect(refusal).toContain("[repoint-left-out]");
  for (const flags of ["--target '**:ZkDataMigration::data'", "--exclude '**:ConsumerRepoint::*'"])
    expect(expectRefusal(await example.run(`${UP} ${flags}`))).toContain("[partial-update-unreviewed]");
  await stage.expectNoWritesLost("old");
});

test("the three resources migrate, and protect keeps destroy from rolling back", async () => {
  setOptions("{ protect: true }");
  const output = await example.succeed(UP);
  expect(output).toMatch(/DONE +the target is active/);
  expect(output).not.toContain("pulumi config set");
  expect(await example.shell.runOrThrow("pulumi-zookeeper status")).toMatch(/^OK +the target is active/m);
  expect(expectRefusal(await example.run(DESTROY))).toContain("protect");
  await stage.expectNoWritesLost("new");
});

test("a resource that is renamed with an alias is neither created nor deleted", async () => {
  setOptions('{ aliases: [{ name: "data" }] }', { 'ZkDataMigration("data"': 'ZkDataMigration("moved"' });
  original = original.replace('ZkDataMigration("data"', 'ZkDataMigration("moved"');
  expect(await example.succeed(UP)).not.toMatch(/ZkDataMigration \w+ (creat|delet)|WRITES PAUSED/);
  await stage.expectNoWritesLost("new");
});

test("deleteBeforeReplace that a transform forces does not roll back", async () => {
  setOptions(
    "{ transforms: [({ props, opts }) => ({ props, opts: { ...opts, deleteBeforeReplace: true } })] }",
  );
  const output = await example.succeed(`${UP} --replace '${await findMigrationUrn()}'`);
  expect(output).toContain("the program still has this resource");
  expect(output).not.toContain("WRITES PAUSED");
  await stage.expectNoWritesLost("new");
});

test("refresh finds no change, and leaves secret inputs encrypted", async () => {
  await example.succeed("refresh --yes --skip-preview --expect-no-changes");
  const line = privateKey.split("\n")[2]!;
  expect(await example.shell.runOrThrow("pulumi stack export --show-secrets")).toContain(line);
  expect(await example.shell.runOrThrow("pulumi stack export && cat reports/*")).not.toContain(line);
});

test("retainOnDelete leaves the data on the target, which is not uninstalled, and a later up adopts it", async () => {
  setOptions("{ retainOnDelete: true }");
  await example.succeed(UP);
  expect(expectRefusal(await example.run(DESTROY))).toContain("[ensemble-in-migration]");
  setOptions("{}");
  await example.succeed(UP);
  await stage.expectNoWritesLost("new");
});

test("removing the migration from the program rolls back", async () => {
  example.program = original.slice(0, original.indexOf("const migration"));
  expect(await example.succeed(UP)).toMatch(/DONE +the source is active/);
  await stage.expectNoWritesLost("old");
});
