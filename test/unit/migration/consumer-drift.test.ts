/** Tests drift detection for a repointed consumer's file that is modified, unchanged or unreachable. */
import { toStepArguments } from "../../../core/migration/inputs/step-arguments";
import type { Operation } from "../../../core/engine/operation";
import { getMigrationDirectory } from "../../../core/journal/state-directory";
import { readConsumerDrift } from "../../../core/operations/repoint/consumer-drift";
import { readHistory } from "../../../core/migration/state/history";
import { buildTestPlan, buildFakeRun } from "../engine/fake-execution";
import { FakeRuntime } from "../runtime";
import { buildEnsembleInput, EXISTING_ENSEMBLE, buildHostArgs } from "../zookeeper/samples";
import { parseMigration } from "../inputs";

const PATH = "/etc/clickhouse-server/metrika.xml";
const migration = parseMigration({
  source: EXISTING_ENSEMBLE,
  target: buildEnsembleInput(),
  consumers: {
    ck: { kind: "clickhouse", hosts: buildHostArgs(["ck1", "ck2"], "10.0.0.31") },
  },
});

function readDriftAfterRuns(runtime: FakeRuntime, ...runs: Operation[]) {
  const [consumer] = migration.consumers;
  if (!consumer) throw new Error("no consumer");
  const history = readHistory(
    runs.map((operation) => buildFakeRun({ plan: { ...buildTestPlan(), operation }, outcome: "done" })),
  );
  return readConsumerDrift(
    runtime.withArguments(toStepArguments(migration)),
    { consumer, migration, to: "target" },
    history,
  );
}

const REPOINTED: Operation = { kind: "repoint", consumer: "ck", to: "target" };

test("an unreachable host is reported, and not treated as unchanged", async () => {
  const runtime = new FakeRuntime(["ck1", "ck2"]);
  runtime.host("ck1").files.set(PATH, Buffer.from(buildConfigXml("10.9.9.9")));
  runtime
    .host("ck1")
    .files.set(
      `${getMigrationDirectory(runtime.migration)}/originals${PATH}`,
      Buffer.from(buildConfigXml("10.0.0.11")),
    );
  runtime.host("ck2").down = "no route to it";
  expect(await readDriftAfterRuns(runtime, REPOINTED)).toEqual({
    changed: [
      expect.stringContaining(`ck1:${PATH} was changed since it was repointed: it names 10.9.9.9:2181`),
    ],
    unchecked: [expect.stringMatching("^ck2 could not be checked: .*no route to it")],
    hosts: ["ck1"],
  });
});

test("a consumer that was never repointed has no drift", async () => {
  expect(await readDriftAfterRuns(new FakeRuntime([]))).toEqual({ changed: [], hosts: [], unchecked: [] });
});

function buildConfigXml(address: string): string {
  return `<yandex><zookeeper-servers><node index="1"><host>${address}</host><port>2181</port></node></zookeeper-servers></yandex>`;
}
