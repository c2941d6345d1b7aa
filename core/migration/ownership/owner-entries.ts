/**
 * Reads from a host who owns the ensembles that are installed there. The *owner* is the Pulumi resource that manages an
 * ensemble. It records itself with an *owner entry* in the ensemble's journal, of which every member's host has a copy.
 * When another resource takes the ensemble over, that resource appends an entry of its own.
 */
import { isDeepStrictEqual } from "node:util";
import { findOwningResource, type Entry, type Owner } from "../../engine/journal";
import { parseJournal } from "../../engine/read-entry";
import type { Host } from "../../host/contract";
import { defineScript, splitFirstWord } from "../../host/script";
import { getMigrationDirectory, STATE_DIRECTORY } from "../../journal/state-directory";

/** The owner entries of one journal, as one host has them. */
export interface JournalCopy {
  readonly host: Host;
  /** The id of the ensemble or the migration whose journal this is. */
  readonly id: string;
  readonly entries: readonly Entry[];
}

/** Returns one pair of an ensemble's id and a line of its journal for each owner entry on the host. */
export const readOwnersScript = defineScript<{ stateDir: string }>(__dirname, "scripts/read-owners.sh", {
  isShared: true,
}).returning((output) => output.all("entry").map(splitFirstWord));

export async function readJournalCopies(host: Host): Promise<JournalCopy[]> {
  const lines = await host.query(readOwnersScript, { stateDir: STATE_DIRECTORY });
  const ensembleIds = new Set(lines.map(([id]) => id));
  return [...ensembleIds].map((id) => {
    const texts = lines.filter(([ensembleId]) => ensembleId === id).map(([, text]) => text);
    const copy = { hostName: host.name, text: texts.join("\n") };
    return {
      host,
      id,
      entries: [...parseJournal([copy], `${getMigrationDirectory(id)}/journal.jsonl`).values()],
    };
  });
}

/**
 * Returns the current owner of the ensemble in `copy`. The copy's host may have been down during a takeover, so the
 * copies on the other hosts count too.
 * @returns the latest owner entry itself, or undefined if the journal records no ensemble's owner
 */
export function findLatestOwner(copy: JournalCopy, allCopies: readonly JournalCopy[]): Owner | undefined {
  // An ensemble's id follows from its port and directory, so an unrelated ensemble on other hosts may have the same id.
  // Another copy belongs to the same ensemble only if it also contains the last entry of this copy.
  const lastEntryOfCopy = findOwningResource(copy.entries, "ensemble");
  const isSameEnsemble = ({ id, entries }: JournalCopy) =>
    id === copy.id && entries.some((entry) => isDeepStrictEqual(entry, lastEntryOfCopy));
  const allEntries = allCopies.filter(isSameEnsemble).flatMap(({ entries }) => entries);
  return findOwningResource(allEntries, "ensemble");
}

/** Lists the addresses of the hosts whose own copy of a journal names an ensemble's owner that passes the test. */
export function listAddressesWithOwner(
  copies: readonly JournalCopy[],
  isWanted: (owner: Owner) => boolean,
): string[] {
  return copies
    .filter(({ entries }) => {
      const owner = findOwningResource(entries, "ensemble");
      return owner !== undefined && isWanted(owner);
    })
    .map(({ host }) => host.address);
}
