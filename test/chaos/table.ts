/** The explorer's results: one row for each subject, direction, and command after the crash. */
import Table from "cli-table3";
import { DIRECTIONS, MANNERS, type Outcome, type Relay } from "./explore";
import { KINDS } from "./finding";
import type { Verdict } from "./lane";
import { formatOutage } from "./outage";

const PLAIN = { style: { head: [], border: [], compact: true } };

export function tableOf(verdicts: readonly Verdict[]): string {
  const table = new Table({ head: ["what", "fault in", "then", "faults", ...KINDS], ...PLAIN });
  for (const subject of new Set(verdicts.map((verdict) => verdict.subject))) {
    const mine = verdicts.filter((verdict) => verdict.subject === subject);
    const relays = mine.flatMap((verdict) => verdict.relays);
    const outcomes = mine.flatMap((verdict) => verdict.outcomes);
    for (const { name, command, back } of DIRECTIONS) {
      const row = (then: string, kills: number, rows: readonly Found[]) => {
        if (rows.length > 0) table.push([subject, name, then, kills, ...countsOf(rows)]);
      };
      for (const mode of MANNERS) {
        const relayed = relays.filter((relay) => relay.direction === name && relay.mode === mode);
        row(
          mode === "alternating" ? `alternating (${back})` : `the same command, ${mode}`,
          killsOf(relayed),
          relayed,
        );
      }
      for (const recovery of ["again", "back"] as const) {
        const points = outcomes.filter((one) => one.direction === name && one.recovery === recovery);
        const then = recovery === "again" ? `the same command (${command})` : `the rollback (${back})`;
        const describe = ({ outage }: Outcome) =>
          outage ? `${then}, after losing ${formatOutage(outage)}` : then;
        for (const text of new Set(points.map(describe))) {
          const alike = points.filter((point) => describe(point) === text);
          row(text, alike.length, alike);
        }
      }
    }
  }
  const relays = verdicts.flatMap((verdict) => verdict.relays);
  const outcomes = verdicts.flatMap((verdict) => verdict.outcomes);
  table.push(["all", "", "", killsOf(relays) + outcomes.length, ...countsOf([...relays, ...outcomes])]);
  return table.toString();
}

type Found = Pick<Outcome, "findings">;

function killsOf(relays: readonly Relay[]): number {
  return relays.reduce((sum, { kills }) => sum + kills, 0);
}

/** How many points or kill series have a finding of each kind. */
function countsOf(all: readonly Found[]): number[] {
  return KINDS.map(
    (kind) => all.filter(({ findings }) => findings.some((finding) => finding.kind === kind)).length,
  );
}
