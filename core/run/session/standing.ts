/**
 * Says whether writes are paused, and which command to run next. It is the last line of every run, also of one that is
 * stopped. Then there is no time to ask the hosts. So this process remembers what it has read from and written to each
 * journal.
 */
import type { Entry, JournalStore } from "../../engine/journal";
import { runsOf } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { sayOperation } from "../../engine/operation";
import type { History } from "../migration/decide/history";
import { hasFenced, readHistory } from "../migration/decide/history";

interface KnownJournal {
  readonly consumers: readonly string[];
  entries: readonly Entry[];
}

/** By migration. */
const journals = new Map<string, KnownJournal>();

/** Remembers what is read from and written to the journal of a migration. */
export function remembered(
  store: JournalStore,
  { migration, consumers }: { readonly migration: string; readonly consumers: readonly string[] },
): JournalStore {
  const known: KnownJournal = { consumers, entries: [] };
  journals.set(migration, known);
  return {
    async read() {
      known.entries = await store.read();
      return known.entries;
    },
    // Remembered before it is written: if this process ends in between, the line may already be on the hosts.
    async append(entries) {
      known.entries = [...known.entries, ...entries];
      await store.append(entries);
    },
  };
}

/** For all migrations that this process has worked on; undefined when there are none. */
export function sayStanding(): string | undefined {
  const standing = [...journals.values()].map(({ entries, consumers }) =>
    sayWrites(readHistory(runsOf(entries)), consumers),
  );
  const paused = standing.filter((one) => one !== WRITES_GO_ON);
  return standing.length === 0 ? undefined : paused.join("\n") || WRITES_GO_ON;
}

export const WRITES_GO_ON = "Writes are not paused.";

export function sayWrites(history: History, consumers: readonly string[]): string {
  const { pendingMove, active } = history;
  if (pendingMove && hasFenced(pendingMove)) {
    const { operation } = pendingMove.plan;
    const who = consumers.join(", ") || "everything that uses ZooKeeper";
    return sayPaused(
      `${who} cannot write, because the ${sayOperation(operation)} is half done`,
      operation.to,
    );
  }
  const behind = consumers.filter((name) => history.awaitsRepointing(name) && !history.isReleased(name));
  if (behind.length === 0) return WRITES_GO_ON;
  return sayPaused(
    `the data is on the ${active}, and ${behind.join(", ")} is not repointed to it yet`,
    active,
  );
}

function sayPaused(why: string, to: ActiveSide): string {
  const other = to === "target" ? "source" : "target";
  return (
    `WRITES ARE PAUSED: ${why}.\n` +
    `  Go on to the ${to}: run the same command again.\n` +
    `  Go to the ${other} instead: pulumi config set active ${other} && pulumi up`
  );
}
