/** Formats the summary table that the demo prints at the end. */
import type { StatementCounts, StatementStats } from "./load/ledger";

/** The impact of one Pulumi command on the ClickHouse clients. */
export interface Move extends StatementStats {
  readonly command: "up" | "destroy";
  /** Total number of restarts across all ClickHouse servers. */
  readonly restarts: number;
}

const COLUMN_HEADINGS = { up: "migration", destroy: "rollback" };
const COLUMN_WIDTH = 18;

/** Formats the table with one column per move. */
export function formatResultTable(moves: readonly Move[]): string {
  const formatFailureCount = ({ failed, sent }: StatementCounts) => `${failed} of ${sent}`;
  const formatRow = (name: string, cell: (move: Move) => string) =>
    `  ${[name, ...moves.map(cell)].map((text) => text.padEnd(COLUMN_WIDTH)).join("")}`.trimEnd();
  return [
    formatRow("", ({ command }) => COLUMN_HEADINGS[command]),
    formatRow("failed inserts", ({ inserts }) => formatFailureCount(inserts)),
    formatRow("failed SELECTs", ({ selects }) => formatFailureCount(selects)),
    formatRow("restarts", ({ restarts }) => (restarts === 0 ? "none" : String(restarts))),
    formatRow("slowest insert", ({ slowestInsertMs }) => `${(slowestInsertMs / 1000).toFixed(1)} s`),
  ].join("\n");
}
