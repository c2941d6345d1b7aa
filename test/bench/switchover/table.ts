/** The tables that the bench prints: the phases of each direction, and what the writers saw. */
import Table from "cli-table3";
import type { Pause } from "../../../core/engine/timeline";
import { formatPauseLength } from "../../../core/report/format-pauses";
import type { StatementCounts } from "../../lab/load/ledger";
import type { ProbedPause } from "../../lab/read-only-probe";

/** The phases of one switchover, in the order in which they began. */
export type Phases = { readonly name: string; readonly seconds: number }[];

export interface SwitchoverMeasurement {
  readonly phases: Phases;
  /** The longest time, in seconds, in which no replica acknowledged an insert. */
  readonly pause: number;
  readonly inserts: StatementCounts;
  readonly quorumInserts: StatementCounts;
  readonly onCluster: StatementCounts;
  /** Latency of the slowest acknowledged insert, in seconds. */
  readonly slowestInsert: number;
}

export function formatPhasesTable(title: string, { phases }: SwitchoverMeasurement): string {
  const table = new Table({ head: [title, "seconds"], style: PLAIN, colAligns: ["left", "right"] });
  for (const { name, seconds } of phases) table.push([name, seconds.toFixed(1)]);
  return table.toString();
}

export function formatInsertsTable(
  runs: readonly (SwitchoverMeasurement & { readonly title: string })[],
): string {
  const table = new Table({
    head: [
      "",
      "failed inserts",
      "slowest insert",
      "no insert for",
      "failed quorum inserts",
      "failed ON CLUSTER",
    ],
    style: PLAIN,
    colAligns: ["left", "right", "right", "right", "right", "right"],
  });
  for (const { title, inserts, slowestInsert, pause, quorumInserts, onCluster } of runs)
    table.push([
      title,
      formatFailures(inserts),
      formatSeconds(slowestInsert),
      formatSeconds(pause),
      formatFailures(quorumInserts),
      formatFailures(onCluster),
    ]);
  return table.toString();
}

export interface PauseComparison extends SwitchoverMeasurement {
  readonly title: string;
  /** The longest time for which the probe found a replica with a read-only table. */
  readonly probed: ProbedPause;
  /** The preview's range for ClickHouse, in seconds. Absent for a restart of the leader, as is `reported`. */
  readonly estimate?: { readonly low: number; readonly high: number };
  readonly reported?: readonly Pause[];
}

export function formatPausesTable(runs: readonly PauseComparison[]): string {
  const table = new Table({
    head: [
      "",
      "ZooKeeper",
      "estimate",
      "reported",
      "probe",
      "slowest insert",
      "no insert for",
      "failed inserts",
    ],
    style: PLAIN,
  });
  for (const { title, estimate, reported = [], probed, slowestInsert, pause, inserts } of runs) {
    const formatReported = (party: string) =>
      reported
        .filter(({ name }) => name === party)
        .map(formatPauseLength)
        .join();
    table.push([
      title,
      formatReported("ZooKeeper"),
      estimate ? `${estimate.low} to ${estimate.high} s` : "",
      formatReported("clickhouse"),
      `${probed.low.toFixed(1)} to ${formatSeconds(probed.high)}`,
      ...[slowestInsert, pause].map(formatSeconds),
      formatFailures(inserts),
    ]);
  }
  return table.toString();
}

/** Whether the probe and the slowest insert lie within the estimate, and the reported pause within 1 s of the probe. */
export function isPauseTruthful({ estimate, reported, probed, slowestInsert }: PauseComparison): boolean {
  const pause = reported?.find(({ name }) => name === "clickhouse");
  if (!estimate || !pause) return false;
  return (
    estimate.low <= probed.high &&
    Math.max(probed.high, slowestInsert) <= estimate.high &&
    pause.seconds >= probed.low - 1 &&
    (pause.seconds <= probed.high + 1 || pause.bound === "at most")
  );
}

const formatFailures = ({ failed, sent }: StatementCounts) =>
  sent === 0 ? "not sent" : `${failed} of ${sent}`;

const formatSeconds = (seconds: number) => `${seconds.toFixed(1)} s`;

const PLAIN = { head: [], border: [] };
