/**
 * Decides what may be done with a run that was read from a journal. Pure.
 *
 * Root on any one host can write a journal, and a vote does not help: the old hosts alone are a quorum. So a step runs,
 * or is undone, only if its commands, users, ports and paths are those of the current arguments (`foreign-values.ts`).
 * Only the steps that would run are checked. So an argument that has changed does not keep a finished run from being read.
 */
import type { Problem } from "../../engine/errors";
import { formatSome, Refusal, MigrationError } from "../../engine/errors";
import { stepsAhead } from "../../engine/execute";
import type { Entry, Run } from "../../engine/journal";
import { formatRun, withSteps } from "../../engine/journal";
import type { Operation } from "../../engine/operation";
import { moveTo } from "../../engine/operation";
import type { Step } from "../../engine/step";
import { stepsOf } from "../../engine/step";
import { folderOf } from "../../journal/folder";
import type { DefinedHandler } from "../../zookeeper/define-step";
import { isDefined } from "../../zookeeper/define-step";
import { movingHandlers } from "../session/handlers";
import type { MigrationArgs } from "../args";
import { argumentsOf, hostMapsOf, migrationId } from "../args";
import { possibleSteps, stepsBeside } from "../plan/possible-steps";
import type { Value } from "./foreign-values";
import { foreignArguments, foreignResults } from "./foreign-values";

/** @throws Refusal if a step that is still to run has anything that the arguments do not account for */
export function checkResume(run: Run, desired: MigrationArgs): void {
  check(run, desired, stepsAhead(run));
}

/**
 * @returns the run without the undo of steps whose host was removed from the arguments together with their commands
 * @throws Refusal if a step that is to be undone has anything else that the arguments do not account for
 */
export function checkUndo(run: Run, desired: MigrationArgs): { run: Run; skipped: readonly Step[] } {
  const declared = new Set(["ops", ...hostMapsOf(desired).flatMap((hosts) => Object.keys(hosts))]);
  const undone = run.begunSteps.filter(({ undo }) => undo !== undefined);
  const skipped = undone.filter(
    (step) => !declared.has(step.host) && foreignIn(step, run.plan.operation, desired).length > 0,
  );
  check(
    run,
    desired,
    undone.filter((step) => !skipped.includes(step)),
  );
  return {
    run: withSteps(run, (step) => (skipped.includes(step) ? { ...step, undo: undefined } : step)),
    skipped,
  };
}

/** Whether the arguments account for everything in the entry, as it is written. */
export function isTrusted(entry: Entry, desired: MigrationArgs): boolean {
  if (entry.event === "done") return foreignResults(entry.result ?? {}, bothWays(desired)).length === 0;
  if (entry.event !== "begin") return true;
  return stepsOf(entry.plan).every((step) => foreignIn(step, entry.plan.operation, desired).length === 0);
}

/**
 * For the preview. The journal's own words for a step may be forged, too. So where the arguments do not lead to the same
 * words, the kind of the step is added.
 */
export function withKinds(run: Run, desired: MigrationArgs): Run {
  const possible = possibleSteps(desired, run.plan.operation);
  return withSteps(run, (step) => {
    const handler = movingHandlers[step.kind];
    if (isDefined(handler) && fits(step, handler, desired)) return step;
    const shown = (text: string, field: "says" | "undo") =>
      possible.some((one) => one.kind === step.kind && one[field] === text)
        ? text
        : `${text.replace(/\p{C}/gu, " ")} [${field === "undo" ? "undo of " : ""}${step.kind}]`;
    const undo = step.undo === undefined ? undefined : shown(step.undo, "undo");
    return { ...step, says: shown(step.says, "says"), undo };
  });
}

function check(run: Run, desired: MigrationArgs, steps: readonly Step[]): void {
  const found = steps.flatMap((step) => foreignIn(step, run.plan.operation, desired));
  const results = steps.length === 0 ? [] : [...run.found.values()];
  const files = results.flatMap((result) => foreignResults(result, bothWays(desired)));
  const all = [...new Set([...found, ...files].map(formatValue))];
  if (all.length > 0) throw new Refusal([foreignRun(run, desired, all)]);
}

function foreignIn(step: Step, operation: Operation, desired: MigrationArgs): Value[] {
  if (!Object.hasOwn(movingHandlers, step.kind)) return [{ name: "a step of the kind", value: step.kind }];
  const handler = movingHandlers[step.kind];
  if (isDefined(handler)) return fits(step, handler, desired) ? [] : [{ name: step.id, value: step.args }];
  const all = possibleSteps(desired, operation);
  return foreignArguments(step, { all, beside: stepsBeside(desired, all, step.host) });
}

/** Whether its params are those of its kind, and name only what the arguments have. */
function fits(step: Step, handler: DefinedHandler, desired: MigrationArgs): boolean {
  try {
    handler.describe(step, argumentsOf(desired));
    return true;
  } catch (error) {
    if (error instanceof MigrationError) return false;
    throw error;
  }
}

/** Whatever names the folders in which a result's files may lie. */
function bothWays(desired: MigrationArgs): Pick<Step, "args">[] {
  const ensembles = (["source", "target"] as const).map((side) => {
    const { dataDir, dataLogDir, managed } = argumentsOf(desired).ensemble(side);
    return { args: { dataDir, dataLogDir, home: managed?.home } };
  });
  return [
    ...ensembles,
    ...possibleSteps(desired, moveTo("target")),
    ...possibleSteps(desired, moveTo("source")),
  ];
}

function formatValue({ name, value }: Value): string {
  return `${name} ${JSON.stringify(value)}`.replace(/\p{C}/gu, " ");
}

const SHOWN = 10;

function foreignRun(run: Run, desired: MigrationArgs, values: readonly string[]): Problem {
  return {
    code: "journal-not-trusted",
    where: `${folderOf(migrationId(desired))}/journal.jsonl`,
    found: `${formatSome(values, SHOWN)}, in the run ${run.id} (${formatRun(run)})`,
    expected: "only commands and paths that the current arguments have",
    fix:
      "None of it was run. If these were your arguments, put them back and run pulumi up; change them again once this run is " +
      "finished or undone. If they never were, do not add them: somebody with root on a ZooKeeper host has written them. " +
      "Compare this file on all hosts, and remove the forged lines (SECURITY.md).",
  };
}
