/** Caches the journal after the first read. This is safe because only the run that holds the lock can write. */
import { inOrder } from "../engine/in-order";
import type { Entry, JournalStore } from "../engine/journal";

/** Drops undefined fields, so that cached entries equal entries that were read from the hosts. */
const asRead = (entries: readonly Entry[]) => JSON.parse(JSON.stringify(entries)) as Entry[];

/** @param store must from now on be accessed only through the returned cache */
export function readOnce(store: JournalStore): JournalStore {
  let known: readonly Entry[] | undefined;
  const queue = inOrder();
  return {
    append: (entries) =>
      queue(async () => {
        const before = known;
        // If this fails, some hosts may have the entries. Then the next read asks the hosts.
        known = undefined;
        await store.append(entries);
        known = before && [...before, ...asRead(entries)];
      }),
    read: () => queue(async () => (known ??= await store.read())),
  };
}
