/**
 * Decides which lines are copied to hosts that lack them. A line that root on one host has forged must stay there. So
 * it is gone when that host is, and comparing the hosts' journals shows it.
 */
import type { Begin, Entry } from "../engine/journal";

export interface Line {
  readonly text: string;
  readonly entry: Entry;
  /** Whether the hosts that have it are a quorum. */
  readonly counts: boolean;
}

/** Whether the entry fits the current arguments. @param begins the first entries of its run: one, unless forged */
export type IsTrusted = (entry: Entry, begins: readonly Begin[]) => boolean;

/** Without arguments to compare with, no plan is trusted. */
export const TRUSTS_NO_PLAN: IsTrusted = ({ event }) => event !== "begin";

/**
 * A plan that is not trusted may still be the user's, from before a consumer was removed. Then a quorum has it, since
 * no step begins before that. The other lines of its run are copied. The plan follows when the run has ended.
 * @param all the lines of all hosts
 */
export function mayBeCopied({ entry, counts }: Line, all: readonly Line[], isTrusted: IsTrusted): boolean {
  if (entry.event === "owned") return true;
  const ofRun = (event: Entry["event"]) =>
    all.filter((line) => line.entry.run === entry.run && line.entry.event === event);
  const begins = ofRun("begin").flatMap((line) => (line.entry.event === "begin" ? [line.entry] : []));
  if (entry.event === "begin") return isTrusted(entry, begins) || (counts && ofRun("end").length > 0);
  return (
    isTrusted(entry, begins) && ofRun("begin").some((begin) => begin.counts || isTrusted(begin.entry, begins))
  );
}
