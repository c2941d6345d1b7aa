/** Formats the summary table that the demo prints at the end. */
import type { Counts, Statements } from "./load/ledger";

/** The impact of one Pulumi command on the ClickHouse clients. */
export interface Move extends Statements {
  readonly command: "up" | "destroy";
  /** Total number of restarts across all ClickHouse servers. */
  readonly restarts: number;
}

const HEADS = { up: "there (up)", destroy: "back (destroy)" };
const COLUMN = 18;

/** Formats the table with one column per move. */
export function resultTable(moves: readonly Move[]): string {
  const formatFailures = ({ failed, sent }: Counts) => `${failed} of ${sent}`;
  const row = (name: string, cell: (move: Move) => string) =>
    `  ${[name, ...moves.map(cell)].map((text) => text.padEnd(COLUMN)).join("")}`.trimEnd();
  return [
    row("", ({ command }) => HEADS[command]),
    row("failed inserts", ({ inserts }) => formatFailures(inserts)),
    row("failed SELECTs", ({ selects }) => formatFailures(selects)),
    row("restarts", ({ restarts }) => (restarts === 0 ? "none" : String(restarts))),
    row("slowest insert", ({ slowestInsertMs }) => `${(slowestInsertMs / 1000).toFixed(1)} s`),
  ].join("\n");
}
