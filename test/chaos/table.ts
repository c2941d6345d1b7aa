/** The explorer's results: one row for each subject, direction, and command after the crash. */
import Table from "cli-table3";
import { DIRECTIONS, SERIES_MODES, type Outcome, type KillSeries } from "./explore";
import { FINDING_KINDS } from "./finding";
import type { LaneResult } from "./lane";
import { formatOutage } from "./outage";

const PLAIN = { style: { head: [], border: [], compact: true } };

export function formatResultsTable(verdicts: readonly LaneResult[]): string {
  const table = new Table({ head: ["what", "fault in", "then", "faults", ...FINDING_KINDS], ...PLAIN });
  for (const subject of new Set(verdicts.map((verdict) => verdict.subject))) {
    const subjectResults = verdicts.filter((verdict) => verdict.subject === subject);
    const relays = subjectResults.flatMap((verdict) => verdict.relays);
    const outcomes = subjectResults.flatMap((verdict) => verdict.outcomes);
    for (const { name, command, back } of DIRECTIONS) {
      const addRow = (then: string, kills: number, rows: readonly Found[]) => {
        if (rows.length > 0) table.push([subject, name, then, kills, ...countFindings(rows)]);
      };
      for (const mode of SERIES_MODES) {
        const relayed = relays.filter((relay) => relay.direction === name && relay.mode === mode);
        addRow(
          mode === "alternating" ? `alternating (${back})` : `the same command, ${mode}`,
          countKills(relayed),
          relayed,
        );
      }
      for (const recovery of ["again", "back"] as const) {
        const points = outcomes.filter(
          (outcome) => outcome.direction === name && outcome.recovery === recovery,
        );
        const then = recovery === "again" ? `the same command (${command})` : `the rollback (${back})`;
        const describeRecovery = ({ outage }: Outcome) =>
          outage ? `${then}, after losing ${formatOutage(outage)}` : then;
        for (const text of new Set(points.map(describeRecovery))) {
          const alike = points.filter((point) => describeRecovery(point) === text);
          addRow(text, alike.length, alike);
        }
      }
    }
  }
  const relays = verdicts.flatMap((verdict) => verdict.relays);
  const outcomes = verdicts.flatMap((verdict) => verdict.outcomes);
  table.push([
    "all",
    "",
    "",
    countKills(relays) + outcomes.length,
    ...countFindings([...relays, ...outcomes]),
  ]);
  return table.toString();
}

type Found = Pick<Outcome, "findings">;

function countKills(relays: readonly KillSeries[]): number {
  return relays.reduce((sum, { kills }) => sum + kills, 0);
}

/** How many points or kill series have a finding of each kind. */
function countFindings(all: readonly Found[]): number[] {
  return FINDING_KINDS.map(
    (kind) => all.filter(({ findings }) => findings.some((finding) => finding.kind === kind)).length,
  );
}
