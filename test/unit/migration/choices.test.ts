/** Tests argument changes after a run was planned. A resumed run adopts some changes, and others require a new plan. */
import type { Run } from "../../../core/engine/journal";
import type { Operation } from "../../../core/engine/operation";
import { createMoveOperation } from "../../../core/engine/operation";
import { listSteps } from "../../../core/engine/step";
import { recordArguments } from "../../../core/migration/plan/choices";
import type { MigrationArgs } from "../../../core/migration/inputs/args";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { createStepDescriber } from "../../../core/migration/session/match-arguments";
import { buildTestPlan, rereadFromJournal, buildFakeRun } from "../engine/fake-execution";
import { buildEnsembleInput, EXISTING_ENSEMBLE } from "../zookeeper/samples";
import { parseMigration } from "../inputs";

const connection = { host: "10.0.0.30" };
const clickhouse = {
  kind: "clickhouse",
  name: "ck",
  hosts: { ck1: { connection } },
  restart: "systemctl restart clikhouse",
  pauseMode: "stopped",
  writers: { pause: ["stop-jobs"], resume: ["start-jobs"] },
};
type Change = { readonly source?: object; readonly consumer?: object; readonly migration?: object };
const args = ({ source, consumer, migration }: Change = {}): MigrationArgs =>
  parseMigration({
    source: { ...EXISTING_ENSEMBLE, ...source },
    target: buildEnsembleInput(),
    consumers: [{ ...clickhouse, ...consumer }],
    strategy: "snapshot",
    ...migration,
  });

const getChoicesFingerprint = (args: MigrationArgs, operation: Operation) =>
  recordArguments({ ...buildTestPlan(), operation }, args).choices;

const BACK = createMoveOperation("source");
const REPOINT: Operation = { kind: "repoint", consumer: "ck", to: "target" };

test.each<[string, Change]>([
  ["the command that starts the source", { source: { start: "service zookeeper start" } }],
  ["how ClickHouse is restarted", { consumer: { restart: "systemctl restart clickhouse-server" } }],
  ["how the writers resume", { consumer: { writers: { pause: ["stop-jobs"], resume: ["a", "b"] } } }],
  ["a host's login", { consumer: { hosts: { ck1: { connection: { ...connection, user: "ops" } } } } }],
  ["the side that is wanted", { migration: { active: "source" } }],
])("an unfinished move is resumed after a change of %s", (_what, change) => {
  expect(getChoicesFingerprint(args(change), BACK)).toBe(getChoicesFingerprint(args(), BACK));
});

test.each<[string, Change]>([
  ["the source's folder", { source: { dataDir: "/elsewhere" } }],
  [
    "how the writers are paused",
    { consumer: { writers: { pause: ["stop-all-jobs"], resume: ["start-jobs"] } } },
  ],
  ["ClickHouse's port", { consumer: { query: { port: 8124 } } }],
  [
    "the hosts of a consumer",
    { consumer: { hosts: { ck1: { connection }, ck2: { connection: { host: "10.0.0.31" } } } } },
  ],
  ["the target's version", { migration: { target: buildEnsembleInput({ version: "3.8.6" }) } }],
])("an unfinished move is replanned after a change of %s", (_what, change) => {
  expect(getChoicesFingerprint(args(change), BACK)).not.toBe(getChoicesFingerprint(args(), BACK));
});

test("a repointing is replanned after a change of its pause mode or its verify commands", () => {
  const before = getChoicesFingerprint(args(), REPOINT);
  expect(getChoicesFingerprint(args({ consumer: { restart: "other" } }), REPOINT)).toBe(before);
  expect(getChoicesFingerprint(args({ consumer: { pauseMode: "readOnly" } }), REPOINT)).not.toBe(before);
  expect(getChoicesFingerprint(args({ migration: { verify: { ck: ["true"] } } }), REPOINT)).not.toBe(before);
});

test("remaining steps and undos use the current commands, while stored params stay unchanged", () => {
  const { plan, begunSteps } = rereadFromJournal(
    buildRunWithAllStepsBegun(args()),
    createStepDescriber(
      args({
        source: { start: "service zookeeper start", dataDir: "/elsewhere" },
        consumer: { restart: "fixed", writers: { pause: ["stop-jobs"], resume: ["fixed-resume"] } },
      }),
    ),
  );
  const findStep = (id: string) => listSteps(plan).find((candidate) => candidate.id === id);
  expect(findStep("start zk-old1")?.params).toEqual({ side: "source", isReplicating: false, opens: false });
  expect(findStep("pause writers of ck 1")).toMatchObject({
    undo: "fixed-resume",
    params: { consumer: "ck", list: "pause", index: 0 },
  });
  expect(begunSteps).toEqual(listSteps(plan));
  expect(plan.stages.every(({ steps }) => steps.every((stageStep) => begunSteps.includes(stageStep)))).toBe(
    true,
  );
});

const pegasus = {
  kind: "pegasus",
  metas: { meta1: { connection } },
  configPath: "/pegasus/config.ini",
  method: "copy",
  ...{ start: "start-meta", stop: "stop-meta", shell: "run.sh shell" },
};

test("changing Pegasus's shell command needs no new plan, and no step stores the command", () => {
  const buildArgsWithShell = (shell: string) => args({ migration: { consumers: [{ ...pegasus, shell }] } });
  expect(getChoicesFingerprint(buildArgsWithShell("fixed.sh shell"), BACK)).toBe(
    getChoicesFingerprint(buildArgsWithShell("run.sh shell"), BACK),
  );
  expect(JSON.stringify(buildRunWithAllStepsBegun(buildArgsWithShell("run.sh shell")).plan)).not.toContain(
    "run.sh",
  );
});

test("the fingerprint covers a Pegasus cluster without reading its files", () => {
  const buildArgsWithMethod = (method: string) =>
    args({ migration: { consumers: [{ ...pegasus, method }] } });
  expect(getChoicesFingerprint(buildArgsWithMethod("copy"), BACK)).toBe(
    getChoicesFingerprint(buildArgsWithMethod("copy"), BACK),
  );
  expect(getChoicesFingerprint(buildArgsWithMethod("copy"), BACK)).not.toBe(
    getChoicesFingerprint(buildArgsWithMethod("recover"), BACK),
  );
});

function buildRunWithAllStepsBegun(asked: MigrationArgs): Run {
  const plan = planMoveOffline(asked, "source");
  return buildFakeRun({ plan, begunSteps: listSteps(plan) });
}
