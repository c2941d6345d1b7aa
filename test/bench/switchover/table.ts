/** The tables that the bench prints: the phases of each direction, and the pauses that the writers saw. */
import Table from "cli-table3";

/** The phases of one switchover, in the order in which they began. */
export type Phases = { readonly name: string; readonly seconds: number }[];

export interface Measured {
  readonly phases: Phases;
  /** The longest time, in seconds, in which no replica acknowledged an insert. */
  readonly pause: number;
}

export function phasesTable(title: string, { phases }: Measured): string {
  const table = new Table({ head: [title, "seconds"], style: PLAIN, colAligns: ["left", "right"] });
  for (const { name, seconds } of phases) table.push([name, seconds.toFixed(1)]);
  return table.toString();
}

/** One row per direction. The ratio is our pause divided by that of the published procedure. */
export function pausesTable(
  rows: readonly { readonly way: string; readonly published: Measured; readonly ours: Measured }[],
): string {
  const table = new Table({
    head: ["write pause", "published", "ours", "ratio"],
    style: PLAIN,
    colAligns: ["left", "right", "right", "right"],
  });
  for (const { way, published, ours } of rows)
    table.push([way, say(published.pause), say(ours.pause), (ours.pause / published.pause).toFixed(2)]);
  return table.toString();
}

const say = (seconds: number) => `${seconds.toFixed(1)} s`;

const PLAIN = { head: [], border: [] };
