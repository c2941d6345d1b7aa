/**
 * Pulumi's resource options and flags, as far as only the real engine can show what they do. The program is
 * examples/clickhouse. Each test continues from the state that the previous test left.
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
  await example.shell.runOrThrow("export PULUMI_NODEJS_TRANSPILE_ONLY=true");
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

test("one preview lists the problems of the ensemble and of its migration, even if --target selects only the first", async () => {
  setOptions("{}", {
    "distribution: {": "electionPort: 22, distribution: {",
    'kind: "clickhouse",': 'kind: "clickhouse", configPath: "/etc/missing.xml",',
  });
  const all = expectRefusal(await example.run("preview"));
  expect(all).toMatch(/\[port-taken\].*missing\.xml/s);
  expect(all).not.toContain("checks passed");
  expect(expectRefusal(await example.run("preview --target '**:ZooKeeperEnsemble::new'"))).toContain(
    "[port-taken]",
  );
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

test("protect keeps destroy from rolling back", async () => {
  setOptions("{ protect: true }");
  await example.succeed(UP);
  expect(expectRefusal(await example.run(DESTROY))).toContain("protect");
  await stage.expectNoWritesLost("new");
});

test("a resource that is renamed with an alias is neither created nor deleted", async () => {
  setOptions('{ aliases: [{ name: "data" }] }', { 'ZkDataMigration("data"': 'ZkDataMigration("moved"' });
  original = original.replace('ZkDataMigration("data"', 'ZkDataMigration("moved"');
  expect(await example.succeed(UP)).not.toMatch(/ZkDataMigration \w+ (creat|delet)|WRITES PAUSED/);
  await stage.expectNoWritesLost("new");
});

test("a rollback with --target needs the repointings too", async () => {
  setOptions("{}", { 'active: "target"': 'active: "source"' });
  const target = `preview --target '${await findMigrationUrn()}'`;
  expect(expectRefusal(await example.run(target))).toContain("[repoint-left-out]");
  await example.succeed(`${target} --target-dependents`);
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

test("retainOnDelete leaves the data on the target, which is then not uninstalled", async () => {
  setOptions("{ retainOnDelete: true }");
  await example.succeed(UP);
  expect(expectRefusal(await example.run(DESTROY))).toContain("[ensemble-in-migration]");
  await stage.expectNoWritesLost("new");
});

test("the retained migration is adopted again, and destroy rolls back even if it runs the program", async () => {
  setOptions("{}");
  await example.succeed(UP);
  expect(await example.succeed(`${DESTROY} --run-program`)).toMatch(/DONE +the source is active/);
  await stage.expectNoWritesLost("old");
});
