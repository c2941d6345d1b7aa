/**
 * Drops the journal entries that a later writer of the same run has superseded.
 *
 * A killed writer's last entries may have reached only a host that is down when the run is resumed or undone. They were
 * never acted on, and the next writer reuses their sequence numbers. When that host returns, they must not count: a
 * commit's intent would revive a move that has been undone.
 */
import { groupBy } from "./group-by";

/** A writer that has resumed a run. The entries of the writer that began the run have none. */
export interface Writer {
  readonly id: string;
  /** The id of the previous writer. Absent if that writer began the run. */
  readonly after?: string;
}

interface WrittenEntry {
  readonly seq: number;
  readonly at: string;
  readonly event: string;
  readonly writer?: Writer;
}

/** @param entries the entries of one run, in sequence order */
export function dropSupersededEntries<Entry extends WrittenEntry>(entries: readonly Entry[]): Entry[] {
  const getPreviousId = ({ writer }: Entry) => writer?.after ?? "";
  const resumed = entries.filter(({ writer }) => writer);
  const byPrevious = new Map(
    groupBy(resumed, getPreviousId).map((group) => [getPreviousId(group[0]), group]),
  );
  // A writer has reached a quorum if it went on to finish a step, or if another writer has continued from it.
  const isConfirmed = ({ event, writer }: Entry) =>
    event === "done" || event === "undone" || byPrevious.has(writer?.id ?? "");
  const valid = entries.filter(({ writer }) => !writer);
  const visited = new Set<string>();
  for (let id = ""; !visited.has(id);) {
    visited.add(id);
    const successors = (byPrevious.get(id) ?? []).toSorted((a, b) => a.at.localeCompare(b.at));
    const next = (successors.findLast(isConfirmed) ?? successors.at(-1))?.writer?.id;
    if (next === undefined) break;
    const own = successors.filter(({ writer }) => writer?.id === next).sort((a, b) => a.seq - b.seq);
    while ((valid.at(-1)?.seq ?? -1) >= (own[0]?.seq ?? Infinity)) valid.pop();
    valid.push(...own);
    id = next;
  }
  return valid;
}
