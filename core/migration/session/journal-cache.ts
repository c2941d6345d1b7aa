/**
 * Keeps in memory the entries that this process has read from and written to a migration's journal. The cache has two uses:
 *
 * - After a failure the hosts may be unreachable, and a process that is told to exit has no time to ask them. The cache still
 *   tells whether writes may be paused (`last-line.ts`).
 * - The lock is released between the sessions of one command, so another process may continue the migration, such as the
 *   background recovery or another operator's command. This process caches its own entries before it writes them, so an
 *   entry that it reads and has not cached is *foreign*: another process has written it.
 */
import type { Entry, JournalStore } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { StepDescriber } from "../../engine/stored-plan";

/** The state that the current command requests. */
export interface RequestedState {
  readonly consumers: readonly string[];
  readonly abandonedConsumers?: readonly string[];
  /** The side that repeating the command would make active. An unfinished move may have a different destination. */
  readonly active: ActiveSide;
}

/** What this process knows of one migration. */
export interface KnownJournal extends RequestedState {
  /** When this process opened its first session for the migration, in ISO 8601. */
  readonly since: string;
  entries: readonly Entry[];
  /** Supplies the steps' roles, on which a consumer's state depends, and which the journal does not store. */
  readonly describe?: StepDescriber;
  /** Whether a foreign entry was read. A run that has lost its lock then reports that another run has taken over. */
  isOvertaken?: boolean;
  /**
   * Whether the latest move or repointing was planned by another process, perhaps from newer arguments. The paused consumers
   * are then left to that process.
   */
  hasForeignPlan?: boolean;
  /**
   * Whether a consumer's repointing has failed, and was not just interrupted. No recovery process may then try it again
   * when this process exits.
   */
  hasFailedRepointing?: boolean;
  /** Set only after a session has failed, and until the next session begins. */
  observed?: ObservedWrites;
}

/** Whether clients can write to ZooKeeper, as found by asking the servers (`verification/observe-writes.ts`). */
export interface ObservedWrites {
  /** The side that should serve the clients. */
  readonly side: ActiveSide;
  readonly state: "serving" | "paused" | "unknown";
  /** The forwarded addresses at which that side does not answer, although it serves at its own addresses. */
  readonly silent?: readonly string[];
}

interface TrackingOptions {
  /** The caches of this process, by migration id. */
  readonly journals: Map<string, KnownJournal>;
  readonly migration: string;
  readonly requested: RequestedState;
  readonly describe?: StepDescriber;
}

/** Wraps a session's journal store, so that every read and write also updates the migration's cache. */
export function trackJournal(store: JournalStore, options: TrackingOptions): JournalStore {
  const journal = renewKnownJournal(options);
  return {
    async read() {
      updateKnownEntries(journal, await store.read());
      return journal.entries;
    },
    async append(entries, appendOptions) {
      // The cache comes first: if the process is interrupted during the write, the entries may already be on the hosts.
      addOwnEntries(journal, entries);
      await store.append(entries, appendOptions);
    },
  };
}

/** Keeps what earlier sessions have seen, which stays valid if the new session cannot read the journal. */
function renewKnownJournal({ journals, migration, requested, describe }: TrackingOptions): KnownJournal {
  const earlier = journals.get(migration) ?? { since: new Date().toISOString(), entries: [] };
  const journal: KnownJournal = { ...earlier, ...requested, describe, observed: undefined };
  journals.set(migration, journal);
  return journal;
}

/** Replaces the cached entries with those that were just read, and notes whether any of them are foreign. */
export function updateKnownEntries(journal: KnownJournal, entries: readonly Entry[]): void {
  if (mayHaveForeignEntries(journal.entries, entries)) {
    const foreignEntries = listUncachedEntries(journal.entries, entries);
    journal.isOvertaken ||= foreignEntries.length > 0;
    journal.hasForeignPlan ||= foreignEntries.some(plansMoveOrRepointing);
  }
  journal.entries = entries;
}

function mayHaveForeignEntries(cached: readonly Entry[], read: readonly Entry[]): boolean {
  // At the first read, every entry is new, but was written before this process began its work.
  if (cached.length === 0) return false;
  // This shortcut saves the comparison of all entries. The journal only grows at its end, so nothing was added if the last
  // entry is the very object that is cached.
  return read.at(-1) !== cached.at(-1);
}

function listUncachedEntries(cached: readonly Entry[], read: readonly Entry[]): Entry[] {
  const toKey = ({ at, event }: Entry) => `${at} ${event}`;
  const cachedKeys = new Set(cached.map(toKey));
  return read.filter((entry) => !cachedKeys.has(toKey(entry)));
}

function addOwnEntries(journal: KnownJournal, entries: readonly Entry[]): void {
  journal.entries = [...journal.entries, ...entries];
  // The latest plan is now this process's own. If the flag stayed set, both processes would leave the paused consumers to
  // each other, and nobody would repoint them.
  if (entries.some(plansMoveOrRepointing)) journal.hasForeignPlan = false;
}

function plansMoveOrRepointing(entry: Entry): boolean {
  if (entry.event !== "begin") return false;
  const { kind } = entry.plan.operation;
  return kind === "move" || kind === "repoint";
}
