/** Reads the journal of a migration or an ensemble without the lock, for previews and others that change nothing. */
import type { Entry } from "../../engine/journal";
import { RemoteJournal } from "../../journal/remote-journal";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { watchForForwarding } from "./watch-forwarding";

/**
 * @param journalHosts the names of the hosts that have the journal, those of the source first
 * @param sourceHostCount how many of them belong to the source, see `journal/quorum.ts`. @default all
 */
export async function readJournal(
  runtime: RuntimeContext,
  journalHosts: readonly string[],
  sourceHostCount?: number,
): Promise<readonly Entry[]> {
  const hosts = journalHosts.map((name) => runtime.host(name));
  const journal = new RemoteJournal(runtime.migration, hosts, sourceHostCount);
  return watchForForwarding(journal, runtime).read();
}
