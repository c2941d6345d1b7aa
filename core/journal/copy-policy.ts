/**
 * Decides which journal lines are copied to hosts that lack them. Steps and results that root has forged on one host must not
 * spread while they could be run, so that they disappear with that host and show up when the hosts' journals are compared.
 */
import type { BeginEntry, Entry } from "../engine/journal";

export interface JournalLine {
  readonly text: string;
  readonly entry: Entry;
  /** Whether a quorum of the hosts has this line. */
  readonly counts: boolean;
}

/**
 * Whether the entry fits the current arguments.
 * @param begins the `begin` entries of the entry's run; only a standby that was continued has more than one
 */
export type IsTrusted = (entry: Entry, begins: readonly BeginEntry[]) => boolean;

/** Without arguments to compare with, no plan is trusted. */
export const TRUSTS_NO_PLAN: IsTrusted = ({ event }) => event !== "begin";

/**
 * Decides whether a line may be copied to hosts that lack it. An untrusted plan may be genuine, for example from before a
 * member was replaced. If a quorum has it, the other lines of its run are therefore copied.
 *
 * A run that has ended is copied however few hosts have it, or replacing those would erase the migration from the journal.
 * That gains a forger little: such a run is never resumed, and every reader merges it from a single host anyway.
 * @param all the lines of all hosts
 */
export function canCopyLine(
  { entry }: JournalLine,
  all: readonly JournalLine[],
  isTrusted: IsTrusted,
): boolean {
  if (entry.event === "owned" || entry.event === "consents") return true;
  const findRunLines = (event: Entry["event"]) =>
    all.filter((line) => line.entry.run === entry.run && line.entry.event === event);
  const begins = findRunLines("begin").flatMap((line) => (line.entry.event === "begin" ? [line.entry] : []));
  const hasEnded = findRunLines("end").length > 0;
  if (entry.event === "begin") return hasEnded || isTrusted(entry, begins);
  return (
    isTrusted(entry, begins) &&
    findRunLines("begin").some((begin) => hasEnded || begin.counts || isTrusted(begin.entry, begins))
  );
}
