/**
 * Usage: `killed-after-cutover.ts ARGS.json POINTS`. Runs the equivalent of `pulumi up`, and kills itself with SIGKILL
 * after the first step that the file POINTS does not list yet, which it appends to the file. It ignores the steps up to
 * the end of the cutover, and distinguishes steps by kind, except that each restart counts separately.
 */
import { appendFileSync, readFileSync } from "node:fs";
import type { StepEvent } from "../../../core/engine/progress";
import { moveData, repointOrRollBack } from "../../../core/operations/migration/move";
import type { MigrationArgs } from "../../../core/migration/state/args";

const [argsFile = "", pointsFile = ""] = process.argv.slice(2);
const tried = new Set(readFileSync(pointsFile, "utf8").split("\n"));

function killSelfAtUntriedStep({ step, plan: { stages, operation } }: StepEvent): void {
  const cutoverEnd = stages.findLastIndex(({ phase }) => phase === "cutover");
  const position = stages.findIndex(({ steps }) => steps.some(({ id }) => id === step.id));
  const point = step.role === "restart" && operation.kind === "repoint" ? step.id : step.kind;
  if (position <= cutoverEnd || tried.has(point)) return;
  appendFileSync(pointsFile, `${point}\n`);
  process.kill(process.pid, "SIGKILL");
}

async function moveDataAndRepointConsumers(): Promise<void> {
  const migration = JSON.parse(readFileSync(argsFile, "utf8")) as MigrationArgs;
  const caller = { log: (line: string) => console.log(line), step: killSelfAtUntriedStep };
  await moveData(migration, migration.active, caller);
  for (const consumer of migration.consumers) await repointOrRollBack({ consumer, migration }, caller);
}

moveDataAndRepointConsumers().then(
  () => process.exit(0),
  (error: unknown) => {
    console.log(error instanceof Error ? error.message : error);
    process.exit(1);
  },
);
