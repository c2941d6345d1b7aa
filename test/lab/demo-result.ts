/** The table at the end of the demo. */
import type { Counts, Statements } from "./load/ledger";

/** What the clients noticed during one command. */
export interface Move extends Statements {
  readonly command: "up" | "destroy";
  /** Of all ClickHouse servers together. */
  readonly restarts: number;
}

const HEADS = { up: "there (up)", destroy: "back (destroy)" };
const COLUMN = 18;

/** One column for each move. */
export function resultTable(moves: readonly Move[]): string {
  const failed = ({ failed, sent }: Counts) => `${failed} of ${sent}`;
  const row = (name: string, cell: (move: Move) => string) =>
    `  ${[name, ...moves.map(cell)].map((text) => text.padEnd(COLUMN)).join("")}`.trimEnd();
  return [
    row("", ({ command }) => HEADS[command]),
    row("failed inserts", ({ inserts }) => failed(inserts)),
    row("failed SELECTs", ({ selects }) => failed(selects)),
    row("restarts", ({ restarts }) => (restarts === 0 ? "none" : String(restarts))),
    row("slowest insert", ({ slowestInsertMs }) => `${(slowestInsertMs / 1000).toFixed(1)} s`),
  ].join("\n");
}
