/**
 * Gives a session (an operation that holds the lock) its access to the journal on the hosts. The store writes only
 * while the lock is held. It also tells the runtime when the journal has a move that forwards the client port to the
 * other ensemble. Previews read the same journal without the lock.
 */
import type { Entry, JournalStore } from "../../engine/journal";
import type { Host } from "../../host/contract";
import type { IsTrusted } from "../../journal/copy-policy";
import type { Lock } from "../../journal/lock";
import { RemoteJournal, type JournalHost } from "../../journal/remote-journal";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { crashHereIfRequested } from "./crash-point";

export interface LockedJournalOptions {
  /** The hosts that have the journal, those of the source first. */
  readonly hosts: readonly Host[];
  /** How many of them belong to the source, see `journal/quorum.ts`. @default all */
  readonly sourceHosts?: number;
  readonly lock: Lock;
  /** Decides which entries may be copied to the hosts that lack them. */
  readonly isTrusted: IsTrusted;
}

export function openLockedJournal(
  runtime: RuntimeContext,
  { hosts, sourceHosts, lock, isTrusted }: LockedJournalOptions,
): JournalStore {
  const journalHosts = hosts.map((host) => toJournalHost(host, lock));
  const remote = new RemoteJournal(runtime.migration, journalHosts, sourceHosts);
  return watchForForwarding(requireLockForWrites(remote, lock, isTrusted), runtime);
}

/** Reads the journal without the lock: for previews, which change nothing. */
export async function readJournal(
  runtime: RuntimeContext,
  journalHosts: readonly string[],
  sourceHosts?: number,
): Promise<readonly Entry[]> {
  const hosts = journalHosts.map((name) => runtime.host(name));
  return watchForForwarding(new RemoteJournal(runtime.migration, hosts, sourceHosts), runtime).read();
}

/**
 * Writes to the journal only while the lock is held. Every step is recorded before it begins, so a run that has lost
 * the lock stops at its next step.
 *
 * Reading also copies missing entries to the hosts that lack them, because a killed run may have written its last entry
 * to a single host, which may be down at the next read.
 */
function requireLockForWrites(journal: RemoteJournal, lock: Lock, isTrusted: IsTrusted): JournalStore {
  const writeUnderLock = async (act: () => Promise<void>) => {
    lock.lost.throwIfAborted();
    crashHereIfRequested();
    await act();
    crashHereIfRequested();
  };
  return {
    append: (entries, options) => writeUnderLock(() => journal.append(entries, options)),
    async read() {
      const { entries, missingLines } = await journal.readWithMissingLines(isTrusted);
      const isLacking = [...missingLines.values()].some((lines) => lines.length > 0);
      if (isLacking) await writeUnderLock(() => journal.writeMissingLines(missingLines));
      return entries;
    },
  };
}

/**
 * Returns the host as the journal uses it. A command under the lock (`lock.getLockedView`) first claims the host, which shuts
 * out earlier runs, and then waits for their last command to end. That command may hang, and the journal does not
 * depend on it. So a read only claims the host, and then goes to it directly.
 */
function toJournalHost(host: Host, lock: Lock): JournalHost {
  const bound = lock.getLockedView(host);
  return {
    name: host.name,
    unrecordedName: host.unrecordedName,
    append: (path, content) => bound.append(path, content),
    readFile: (...args) => bound.claim().then(() => host.readFile(...args)),
    exec: (script, params) => host.exec(script, params),
  };
}

/** Tells the runtime as soon as the journal has a move that forwards, because that changes how servers are reached. */
function watchForForwarding(journal: JournalStore, runtime: RuntimeContext): JournalStore {
  const inspect = (entries: readonly Entry[]) => {
    if (hasForwardingMove(entries)) runtime.expectForwarding();
    return entries;
  };
  return {
    append: (entries, options) => journal.append(inspect(entries), options),
    read: async () => inspect(await journal.read()),
  };
}

/** A move that was undone does not count, because it has never begun to forward. */
function hasForwardingMove(entries: readonly Entry[]): boolean {
  const isUndone = (run: string) =>
    entries.some((entry) => entry.run === run && entry.event === "end" && entry.outcome === "undone");
  return entries.some(
    (entry) => entry.event === "begin" && entry.plan.route?.forwards && !isUndone(entry.run),
  );
}
