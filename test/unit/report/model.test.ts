import type { ActiveSide, Operation } from "../../../core/engine/operation";
import { createMoveOperation, formatOperation } from "../../../core/engine/operation";
import type { Stage } from "../../../core/engine/step";
import { collectSecrets, concealSecrets } from "../../../core/report/conceal";
import { groupRunsByReport } from "../../../core/report/run-groups";
import { buildReport } from "../../../core/report/model";
import { renderReportPage } from "../../../core/report/page/report-page";
import { context, migrated, repointed, buildSampleRun, review, undone } from "./sample";
import { hostsSchema } from "../../../core/arguments/hosts";

const buildEmptyRun = (operation: Operation, at: string) =>
  buildSampleRun({ title: formatOperation(operation), operation }, [], `2026-11-28T0${at}:00.000Z`);

test("a move with its repointings is one report; so is a destroy", () => {
  const buildRepointOperation = (consumer: string, to: ActiveSide): Operation => ({
    kind: "repoint",
    consumer,
    to,
  });
  const [migration, back] = [createMoveOperation("target"), createMoveOperation("source")];
  const expected = [
    [migration, buildRepointOperation("a", "target"), buildRepointOperation("b", "target")],
    [back, buildRepointOperation("a", "source")],
    [back],
    [migration],
    [{ kind: "finalize" } as const],
  ];
  const groups = groupRunsByReport(
    expected.flat().map((operation, index) => buildEmptyRun(operation, `1:${10 + index}`)),
  );
  expect(groups.map((runGroup) => runGroup.map(({ plan }) => plan.operation))).toEqual(expected);
});

test("the write pause runs from the first fence to the last step of the last run", () => {
  const report = buildReport([migrated, repointed], [], context);
  expect(report.writePause).toMatchObject({
    from: "2026-11-28T01:10:26.600Z",
    to: "2026-11-28T01:10:41.700Z",
    seconds: 15.1,
  });
  expect(report.whole.seconds).toBe(19.7);
});

test("undoing a finished move later reports the pause of the undo, not the time since the fence", () => {
  const place = { run: migrated.id, seq: migrated.entries.length };
  const entries = [
    ...migrated.entries,
    { ...place, at: "2026-11-28T03:00:00.000Z", event: "undoing", step: "stop" } as const,
    { ...place, at: "2026-11-28T03:00:09.000Z", event: "end", outcome: "undone" } as const,
  ];
  expect(buildReport([{ ...migrated, entries, outcome: "undone" }], [], context).writePause?.seconds).toBe(9);
});

test("verifications, diffs and every step's own duration come from the journal", () => {
  const report = buildReport([migrated, repointed], [undone], context);
  expect(report.outcome).toBe("done");
  expect(report.verifications.map(({ shows, compared }) => [shows, compared])).toEqual([
    ["a replicated test table works", {}],
    [
      "every server has all znodes",
      { servers: "zk-new1, zk-new2, zk-new3", znodes: "20134", digest: "-5213598127361", zxid: "4294970298" },
    ],
    ["your verify command passes", { exitCode: "0", expected: "/^[1-9]/", matched: "4" }],
  ]);
  expect(report.diffs).toMatchObject([{ where: "ck1:/etc/metrika.xml" }]);
  expect(report.runs[0]?.steps[1]).toMatchObject({ state: "done", took: { seconds: 3.4 } });
  expect(report.before).toEqual([expect.stringMatching(/undone \(ops@bastion/)]);
});

test("the page writes what was compared in words, and a zxid as ZooKeeper's logs do", () => {
  const page = renderReportPage(buildReport([migrated, repointed], [undone], context));
  expect(page).toContain("<dt>exit code</dt>");
  expect(page).toContain(">0x100000bba<");
});

test("an undone move shows the failed and undone steps, and no verifications", () => {
  const report = buildReport([undone], [], { ...context, error: "no space left" });
  expect(report.outcome).toBe("undone");
  expect(report.runs[0]?.steps.map(({ state }) => state)).toEqual(["undone", "undone", "failed"]);
  expect(report.runs[0]?.phases.at(-1)).toMatchObject({ name: "undo", seconds: 1.4 });
  expect(report.verifications).toEqual([]);
});

test("secret arguments are redacted from every text, including single lines of a key", () => {
  const hosts = {
    a: { connection: { password: "hunter22", privateKey: "-----BEGIN\nAAAAsecretline\n-----END" } },
  };
  const report = concealSecrets(
    buildReport([undone], [], { ...context, error: "AAAAsecretline?" }),
    collectSecrets(hostsSchema, hosts),
  );
  const text = JSON.stringify(report) + renderReportPage(report);
  expect(text).not.toMatch(/hunter22|AAAAsecretline/);
  expect(text).toContain("password ••• was refused");
});

test("text of commands and hosts is shown as text, never as markup", () => {
  const report = buildReport([undone], [], { ...context, error: "<script>alert(1)</script>" });
  expect(renderReportPage(report)).toContain("&lt;script>alert(1)&lt;/script>");
});

describe("step numbers", () => {
  const listNumberedSteps = (...runGroup: Parameters<typeof buildReport>[0]) =>
    buildReport(runGroup, [], context).runs.flatMap(({ steps }) =>
      steps.map(({ number, description }) => `${number} ${description}`),
    );
  const planned = review.chapters.flatMap(({ rows }) => rows);

  const numberedPlan = planned.map(({ description }, index) => `${index + 1} ${description}`);
  const [firstStage, ...laterStages] = migrated.plan.stages as [Stage, ...Stage[]];
  const otherStep = { ...firstStage.steps[0]!, id: "other", host: "other" };
  const replaceStages = (...stages: Stage[]) => ({ ...migrated, plan: { ...migrated.plan, stages } });

  test("are those of the plan, where the same step on several hosts counts once, and only if done on all", () => {
    const move = replaceStages({ ...firstStage, steps: [...firstStage.steps, otherStep] }, ...laterStages);
    expect(listNumberedSteps(move, repointed)).toEqual([numberedPlan[0], ...numberedPlan]);
    expect(renderReportPage(buildReport([move, repointed], [], context))).toContain(
      `${planned.length - 1} of ${planned.length}`,
    );
  });

  test("leave out what a standby has done before the journaled plan", () => {
    const move = replaceStages({ phase: "seed", steps: [otherStep] }, firstStage, ...laterStages);
    expect(listNumberedSteps(move, repointed)).toEqual([
      `undefined ${otherStep.description}`,
      ...numberedPlan,
    ]);
  });

  test("follow the plan's order of the consumers, and leave out a later repair", () => {
    const copyRepointing = (consumer: string) => {
      const copy = structuredClone(repointed);
      return {
        ...copy,
        plan: { ...copy.plan, operation: { kind: "repoint", consumer, to: "target" } as const },
      };
    };
    const runs = [migrated, repointed, copyRepointing("first"), copyRepointing("clickhouse")];
    const report = buildReport(runs, [], { ...context, consumers: ["first", "clickhouse"] });
    const moveRows = review.chapters[0]!.rows.length;
    expect(report.runs.map(({ steps }) => steps[0]?.number)).toEqual([
      1,
      planned.length + 1,
      moveRows + 1,
      undefined,
    ]);
  });
});
