/**
 * Usage: `killed.ts ARGS.json POINTS`. Runs the equivalent of `pulumi up`, and kills itself with SIGKILL just before or
 * after a journal write. It picks the first such point that the file POINTS does not list yet, and appends it to the
 * file. Rerunning it until it exits normally therefore covers every journal entry, starting from the first stop of a
 * meta server.
 */
import { appendFileSync, readFileSync } from "node:fs";
import type { Entry } from "../../../core/engine/journal";
import { RemoteJournal } from "../../../core/journal/remote-journal";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { moveData, repointOrRollBack } from "../../../core/operations/migration/move";

const [argsFile = "", pointsFile = ""] = process.argv.slice(2);
const tried = new Set(readFileSync(pointsFile, "utf8").split("\n"));
const FENCED_STEP_IDS = /^(stop meta|unlock backups|verify copy)/;
let operation = "move";

function killSelfAtUntriedPoint(when: "before" | "after", entries: readonly Entry[]): void {
  const isPrepared = entries.some(
    (entry) => entry.event === "end" || ("step" in entry && FENCED_STEP_IDS.test(entry.step)),
  );
  if (operation === "move" && !isPrepared) return;
  const points = entries
    .map((entry) => `${operation}: ${when} ${entry.event} ${"step" in entry ? entry.step : ""}`.trim())
    .filter((point) => !tried.has(point));
  if (points.length === 0) return;
  appendFileSync(pointsFile, points.map((point) => `${point}\n`).join(""));
  process.kill(process.pid, "SIGKILL");
}

const append = Reflect.get(RemoteJournal.prototype, "append");
RemoteJournal.prototype.append = async function (entries) {
  killSelfAtUntriedPoint("before", entries);
  await append.call(this, entries);
  killSelfAtUntriedPoint("after", entries);
};

async function moveDataAndRepointConsumers(): Promise<void> {
  const migration = JSON.parse(readFileSync(argsFile, "utf8")) as MigrationArgs;
  const caller = { log: (line: string) => console.log(line) };
  await moveData(migration, migration.active, caller);
  operation = "repoint";
  for (const consumer of migration.consumers) await repointOrRollBack({ consumer, migration }, caller);
}

moveDataAndRepointConsumers().then(
  () => process.exit(0),
  (error: unknown) => {
    console.log(error instanceof Error ? error.message : error);
    process.exit(1);
  },
);
