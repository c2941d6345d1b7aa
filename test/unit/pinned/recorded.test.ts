/**
 * A journal and a state that an earlier version has written (recorded/README.md) mean the same to this one. The hosts
 * are fakes that have the journal. Nothing is carried out.
 */
import { caller, fake, NEW, OLD } from "../migration/fake-migration";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { formatOperation } from "../../../core/engine/operation";
import { folderOf } from "../../../core/journal/folder";
import { parseJournals } from "../../../core/journal/remote-journal";
import { readArgs, type Properties } from "../../../core/resources/lifecycle";
import { migration } from "../../../core/resources/migration";
import { next } from "../../../core/migration/decide/next";
import { goalOf } from "../../../core/migration/decide/goal";
import { moveData } from "../../../core/migration/migration";
import { previewMigration } from "../../../core/migration/preview";
import { migrationSchema } from "../../../core/migration/schema";
import { historyOf } from "../../../core/migration/session/open";
import { FakeHost } from "../runtime";
import { completeMigration } from "../../../core/migration/args";

interface Stored {
  readonly type: string;
  readonly id: string;
  readonly inputs: Properties;
  readonly outputs: Properties;
}

const read = (name: string) => readFileSync(join(__dirname, "recorded", name), "utf8");
const stored = (JSON.parse(read("state.json")) as Stored[]).find(({ type }) =>
  type.endsWith(":ZkDataMigration"),
)!;

const LINES = { "half done": 98, finished: 248, standby: 330, "rolled back": 480 };
type Moment = keyof typeof LINES;

const journalAt = (moment: Moment) =>
  `${read("journal-format-1.jsonl").split("\n").slice(0, LINES[moment]).join("\n")}\n`;
const argsWith = (active: string) =>
  completeMigration(readArgs(migrationSchema, { ...stored.inputs, active, reports: fake.folder }));
const historyAt = (moment: Moment) => historyOf(parseJournals([journalAt(moment)]), argsWith("target"));

function putOnHosts(moment: Moment): void {
  fake.runtime.hosts.set("ck2", new FakeHost("ck2"));
  for (const name of [...OLD, ...NEW])
    fake.runtime.host(name).files.set(`${folderOf(stored.id)}/journal.jsonl`, Buffer.from(journalAt(moment)));
}

test("every line is read as an entry", () => {
  const journal = journalAt("rolled back");
  expect(parseJournals([journal])).toHaveLength(new Set(journal.split("\n").filter(Boolean)).size);
});

test.each<[Moment, string, string[]]>([
  ["half done", "source", ["move to the target: unfinished"]],
  ["finished", "target", ["move to the target: done", "repoint clickhouse to the target: done"]],
  [
    "standby",
    "target",
    ["move to the target: done", "repoint clickhouse to the target: done", "move to the source: unfinished"],
  ],
  [
    "rolled back",
    "source",
    [
      "move to the target: done",
      "repoint clickhouse to the target: done",
      "move to the source: done",
      "repoint clickhouse to the source: done",
    ],
  ],
])("%s: the %s is active", (moment, active, runs) => {
  const history = historyAt(moment);
  expect(history.active).toBe(active);
  expect(
    history.runs.map(({ plan, outcome }) => `${formatOperation(plan.operation)}: ${outcome ?? "unfinished"}`),
  ).toEqual(runs);
  expect(history.standby !== undefined).toBe(moment === "standby");
});

test.each<[Moment, string, string[]]>([
  ["finished", "target", []],
  ["finished", "source", ["move"]],
  ["rolled back", "target", ["move"]],
  ["rolled back", "source", []],
])("%s, with active: %s, leads to %j", (moment, active, actions) => {
  expect(next(historyAt(moment), goalOf(argsWith(active))).map(({ kind }) => kind)).toEqual(actions);
});

test.each<[Moment, string]>([
  ["half done", "target"],
  ["half done", "source"],
  ["standby", "target"],
  ["standby", "source"],
])("%s, with active: %s, is refused: its steps hold commands", async (moment, active) => {
  putOnHosts(moment);
  const refusal = { code: "journal-format-older" };
  await expect(previewMigration(argsWith(active), caller)).rejects.toMatchObject(refusal);
  await expect(moveData(argsWith(active), argsWith(active).active, caller)).rejects.toMatchObject(refusal);
});

test("a move whose consumer is not repointed yet is not undone step by step, and a half done repointing is refused", () => {
  const entries = parseJournals([journalAt("finished")]);
  const [move, repointing] = historyAt("finished").runs;
  const history = (kept: typeof entries) => historyOf(kept, argsWith("target"));
  expect(history(entries.filter(({ run }) => run === move?.id))).toMatchObject({
    active: "target",
    undoable: undefined,
  });
  const halfDone = history(entries.filter(({ run, event }) => run !== repointing?.id || event !== "end"));
  expect(() => next(halfDone, goalOf(argsWith("target")))).toThrow("[journal-format-older]");
});

test.each<[Moment, boolean]>([
  ["finished", false],
  ["rolled back", true],
])("%s: the stored migration has a change: %s", async (moment, changes) => {
  putOnHosts(moment);
  expect(await migration.diff(stored.id, stored.outputs, stored.inputs)).toEqual({ changes });
});
