/**
 * Tells the runtime as soon as the journal has a move that forwards a client port. From then on, a connection to a server's usual
 * address may be answered by the other ensemble, so the runtime has to reach each server at its reserved address instead.
 */
import type { Entry, JournalStore } from "../../engine/journal";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";

/** Returns a store that looks at all entries which are read or written through it. */
export function watchForForwarding(journal: JournalStore, runtime: RuntimeContext): JournalStore {
  return {
    append(entries, options) {
      if (hasForwardingMove(entries)) runtime.expectForwarding();
      return journal.append(entries, options);
    },
    async read() {
      const entries = await journal.read();
      if (hasForwardingMove(entries)) runtime.expectForwarding();
      return entries;
    },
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
