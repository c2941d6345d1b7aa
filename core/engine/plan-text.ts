/**
 * Turns a plan into numbered rows, and formats them for review. Within a stage, the steps of one kind share a number, and those
 * that also have the same description share a row:
 *
 *     02 ck1, ck2  edit /etc/clickhouse-server/config.xml
 *     02 ck3       edit /etc/metrika.xml
 *     03 ck1       restart
 */
import { formatHostList } from "./errors";
import { groupBy } from "./group-by";
import type { Run } from "./journal";
import { blocksWrites, type Phase, type Plan, type Stage, type Step } from "./step";

export const AFTER_POINT_OF_NO_RETURN = "rolling back means copying the data back";

const POINT_OF_NO_RETURN_LINE = "-- from here on, this run can be finished, but not undone --";

/** A step on one host, or the same step on several hosts at the same time. */
export interface PlanRow {
  readonly phase: Phase;
  readonly kind: string;
  readonly hosts: readonly string[];
  readonly description: string;
  readonly undo?: string;
  readonly pointOfNoReturn: boolean;
  /** See {@link blocksWrites}. */
  readonly blocksWrites?: true;
  /** The row is the same kind of step as the previous one, with another description on these hosts. */
  readonly sharesNumber?: true;
}

export function toPlanRows(plan: Pick<Plan, "stages">): PlanRow[] {
  const rows: PlanRow[] = [];
  for (const stage of plan.stages) {
    for (const sameKind of groupStepsByKind(stage)) {
      for (const [index, steps] of groupBy(sameKind, ({ description }) => description).entries()) {
        const row = toRow(stage, steps);
        rows.push(index === 0 ? row : { ...row, sharesNumber: true });
      }
    }
  }
  return rows;
}

/**
 * Groups the steps that share a number, both in the plan and in the report. Numbers follow kinds and not descriptions, because
 * the report's descriptions may differ from the plan's: they lack what was observed during planning, such as a file's path.
 */
export function groupStepsByKind({ steps }: Stage): Step[][] {
  return groupBy(steps, ({ kind }) => kind);
}

/** Returns the number of each row, from 1. */
export function numberRows(rows: readonly PlanRow[]): number[] {
  return addRowNumbers(rows).map(({ number }) => number);
}

export function addRowNumbers(rows: readonly PlanRow[]): (PlanRow & { readonly number: number })[] {
  const numberedRows = [];
  let number = 0;
  for (const row of rows) {
    if (!row.sharesNumber) number++;
    numberedRows.push({ ...row, number });
  }
  return numberedRows;
}

/**
 * Formats the steps as numbered lines, such as `02 zk-old1, zk-old3   stop (follower)   undo: start`.
 * @param noReturn a line that is put before the first step that cannot be undone
 */
export function describeSteps(plan: Plan, noReturn = POINT_OF_NO_RETURN_LINE): string[] {
  return formatRows(toPlanRows(plan), noReturn, formatHostList);
}

/** Like {@link describeSteps}, but names every host of a fleet, for the plan that `up` compares with the reviewed one. */
export function describeStepsInFull(plan: Plan): string[] {
  return formatRows(toPlanRows(plan), POINT_OF_NO_RETURN_LINE, (hosts) => hosts.join(", "));
}

/** Formats the actions that would undo a run, in order, as lines such as `zk-old1, zk-old3   start` */
export function describeUndo({ plan, begunSteps }: Pick<Run, "plan" | "begunSteps">): string[] {
  const undoableSteps = begunSteps.filter(({ undo }) => undo !== undefined);
  const toUndoStep = (step: Step): Step => ({ ...step, description: step.undo ?? "", undo: undefined });
  const toUndoStages = (selectedSteps: readonly Step[]): Stage[] =>
    plan.stages.toReversed().map(({ phase, steps }) => ({
      phase,
      steps: steps.filter((step) => selectedSteps.includes(step)).map(toUndoStep),
    }));
  // The guards are listed first, because `undoRun` begins with them.
  const guards = undoableSteps.filter(({ guardsUndo }) => guardsUndo);
  const otherSteps = undoableSteps.filter(({ guardsUndo }) => !guardsUndo);
  return describeSteps({ ...plan, stages: [...toUndoStages(guards), ...toUndoStages(otherSteps)] });
}

/** @param steps have the same kind and description */
function toRow(stage: Stage, steps: readonly [Step, ...Step[]]): PlanRow {
  const [{ kind, description, undo, pointOfNoReturn = false }] = steps;
  const hosts = steps.map(({ host }) => host);
  const row = { phase: stage.phase, kind, hosts, description, undo, pointOfNoReturn };
  return blocksWrites(stage) ? { ...row, blocksWrites: true } : row;
}

function formatRows(
  rows: readonly PlanRow[],
  noReturn: string,
  formatHosts: (hosts: readonly string[]) => string,
): string[] {
  // The width always comes from the shortened lists, so that a row that names a whole fleet does not widen all the others.
  const hostWidth = Math.max(0, ...rows.map(({ hosts }) => formatHostList(hosts).length));
  const numberedRows = addRowNumbers(rows);
  const digits = Math.max(2, String(numberedRows.at(-1)?.number ?? 0).length);
  const firstNoReturnRow = numberedRows.find((row) => row.pointOfNoReturn);
  const lines: string[] = [];
  for (const row of numberedRows) {
    if (row === firstNoReturnRow) lines.push(noReturn);
    const number = String(row.number).padStart(digits, "0");
    const undo = row.undo ? `   undo: ${row.undo}` : "";
    lines.push(`${number} ${formatHosts(row.hosts).padEnd(hostWidth)}  ${row.description}${undo}`);
  }
  return lines;
}
