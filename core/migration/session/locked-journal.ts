/**
 * Gives a session (an operation that holds the lock) its access to the journal on the hosts. The store writes only while the lock
 * is held. Every step is recorded before it begins, so a run that has lost the lock stops at its next step.
 */
import type { JournalStore } from "../../engine/journal";
import type { Host } from "../../host/contract";
import type { IsTrusted } from "../../journal/copy-policy";
import type { Lock } from "../../journal/lock";
import { RemoteJournal, type JournalHost } from "../../journal/remote-journal";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { crashHereIfRequested } from "./crash-point";
import { watchForForwarding } from "./watch-forwarding";

export interface LockedJournalOptions {
  /** The hosts that have the journal, those of the source first. */
  readonly hosts: readonly Host[];
  /** How many of them belong to the source, see `journal/quorum.ts`. @default all */
  readonly sourceHostCount?: number;
  readonly lock: Lock;
  /** Decides which entries may be copied to the hosts that lack them. */
  readonly isTrusted: IsTrusted;
}

export function openLockedJournal(
  runtime: RuntimeContext,
  { hosts, sourceHostCount, lock, isTrusted }: LockedJournalOptions,
): JournalStore {
  const journalHosts = hosts.map((host) => toJournalHost(host, lock));
  const remote = new RemoteJournal(runtime.migration, journalHosts, sourceHostCount);
  const store: JournalStore = {
    append: (entries, options) => writeUnderLock(lock, () => remote.append(entries, options)),
    async read() {
      const { entries, missingLines } = await remote.readWithMissingLines(isTrusted);
      // A killed run may have written its last entry to a single host, which may be down at the next read. So reading also
      // copies entries to the hosts that lack them.
      const isAnyHostBehind = missingLines.values().some((lines) => lines.length > 0);
      if (isAnyHostBehind) await writeUnderLock(lock, () => remote.writeMissingLines(missingLines));
      return entries;
    },
  };
  return watchForForwarding(store, runtime);
}

/**
 * Returns the host as the journal uses it. A command that goes through the lock does two things before it runs:
 * 1. It *claims* the host, which then refuses the commands of earlier runs.
 * 2. It waits until an earlier run's last command has ended, which may hang.
 */
function toJournalHost(host: Host, lock: Lock): JournalHost {
  const lockedHost = lock.getLockedView(host);
  return {
    name: host.name,
    // Only for the advice in an error, if the host cannot be reached.
    unrecordedName: host.unrecordedName,
    // A write needs both.
    append: (path, content) => lockedHost.append(path, content),
    // A read needs the claim, so that no earlier run appends afterwards. It must not wait for a command that hangs.
    async readFile(...args) {
      await lockedHost.claim();
      return host.readFile(...args);
    },
    // The only script that the journal runs is a ping, which changes nothing and so needs neither.
    exec: (script, params) => host.exec(script, params),
  };
}

/** `crashHereIfRequested` does nothing in production. It lets the model tests kill the process around each write. */
async function writeUnderLock(lock: Lock, write: () => Promise<void>): Promise<void> {
  lock.lost.throwIfAborted();
  crashHereIfRequested();
  await write();
  crashHereIfRequested();
}
