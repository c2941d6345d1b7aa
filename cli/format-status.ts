/**
 * Words the result of `pulumi-zookeeper status` for a terminal or a monitoring system: a verdict in the first line, and
 * then the details.
 */
import type { ActiveSide } from "../core/engine/operation";
import type { MigrationStatus } from "../core/operations/migration/status/result";
import { formatStatusRows } from "../core/operations/migration/status/rows";
import { formatRunningRows } from "../core/operations/migration/status/running-status";
import type { Row } from "../core/report/model";
import { formatFacts } from "../core/report/plan-text";
import { wrapLines } from "../providers/process/wrap";

/** What `status` has found, as `--json` prints it. `active` and `finalized` are absent without a migration's journal. */
export type StatusResult = Omit<MigrationStatus, "active" | "finalized"> &
  Partial<MigrationStatus> & {
    /** The value of `active` in this checkout's stack file. Absent if a user's own program has no such key. */
    readonly configured?: ActiveSide;
    /** Whether Pulumi's state has the migration. Absent if no migration is known. */
    readonly isRecorded?: boolean;
    /** Set if the stack has only an ensemble, which `serving` calls the target. */
    readonly standsAlone?: true;
  };

const UNRECORDED_NOTE: Row = [
  "Note",
  "no pulumi up has recorded this migration, so its hosts were taken from the stack file",
];

export function formatStatus(
  status: StatusResult,
  terminal: Pick<NodeJS.WriteStream, "columns" | "rows"> = process.stdout,
): string {
  const verdict: Row = [status.running ? "RUNNING" : status.level.toUpperCase(), formatHeadline(status)];
  const rows = [verdict, ...formatDetails(status)];
  if (!terminal.columns) return formatFacts(rows);
  const text = wrapLines(formatFacts(rows), terminal.columns);
  const fitsOnScreen = text.split("\n").length < terminal.rows - 1;
  if (fitsOnScreen) return text;
  // The verdict must be the first line, which monitoring reads. It is repeated, because the terminal scrolls that line off.
  return wrapLines(formatFacts([...rows, verdict]), terminal.columns);
}

function formatDetails(status: StatusResult): Row[] {
  if (status.running) return [...formatRunningRows(status.running), ...formatStatusRows(status)];
  const rows = [...formatStatusRows(status)];
  if (status.isRecorded === false) rows.push(UNRECORDED_NOTE);
  return [...rows, ...formatStackFileMismatch(status)];
}

function formatHeadline(status: StatusResult): string {
  const { running } = status;
  const holder = nameDataHolder(status);
  // The servers are not queried while a run may stop them. The headline then says who has the data, if that is known.
  if (running && !running.serving && holder !== undefined) {
    const state = running.writesPausedSeconds === undefined ? "it is being changed" : "writes are paused";
    return `${holder} has the data; ${state}`;
  }
  return formatServingHeadline(status);
}

/** @returns undefined if there are two ensembles, and no journal says which is active */
function nameDataHolder(status: StatusResult): string | undefined {
  if (hasOnlyTarget(status)) return nameTarget(status);
  return status.active ? `the ${status.active}` : undefined;
}

function hasOnlyTarget({ standsAlone, finalized }: StatusResult): boolean {
  return standsAlone === true || finalized === true;
}

function nameTarget({ standsAlone }: StatusResult): string {
  return standsAlone ? "the ensemble" : "the target";
}

function formatServingHeadline(status: StatusResult): string {
  const targetName = nameTarget(status);
  const hasOneEnsemble = hasOnlyTarget(status);
  const headlines = {
    source: "the source serves",
    target: `${targetName} serves`,
    both: "BOTH ensembles serve",
    neither: hasOneEnsemble ? `${targetName} does not serve` : "NEITHER ensemble serves the data",
    unknown: hasOneEnsemble
      ? `it is unknown whether ${targetName} serves`
      : "it is unknown which ensemble serves",
  };
  const headline = headlines[status.serving];
  return status.finalized ? `${headline}; the migration is finalized` : headline;
}

/** Warns if the stack file names the inactive side. The exit code is unaffected, because the hosts may be healthy. */
function formatStackFileMismatch(status: StatusResult): Row[] {
  const { active, configured, state } = status;
  if (!active || !configured || status.finalized || active === configured) return [];
  // The findings say what to do about a move that has begun.
  const hasMoveBegun = state?.move?.to === configured && state.move.state !== "standby";
  if (hasMoveBegun) return [];
  // `pauses` are those of the last finished move, so they are absent before the first.
  const isNotMigratedYet = active === "source" && !status.pauses;
  if (isNotMigratedYet) return formatNotMigratedYet(status);
  const move = configured === "target" ? "migrate" : "roll back";
  return [
    ["Caution", `your stack file means active: ${configured}, so pulumi up would ${move}. Is it up to date?`],
  ];
}

function formatNotMigratedYet({ serving, isRecorded }: StatusResult): Row[] {
  if (serving !== "source") return [];
  const alternative = isRecorded ? "" : "; to install only, set active to source";
  return [["Next", `not migrated yet. pulumi up would migrate${alternative}`]];
}
