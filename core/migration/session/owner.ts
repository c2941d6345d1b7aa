/**
 * Tracks which Pulumi resource owns a migration or an ensemble.
 *
 * When a resource is renamed or replaced, Pulumi creates the new resource and then deletes the old one, which must not undo
 * the migration. Every create or update therefore records its resource as the owner in the journal, and deleting a previous
 * owner changes nothing on the hosts. A replacement has the same URN, so each create also draws a random instance token.
 */
import { findOwningResource, type Entry } from "../../engine/journal";
import type { Caller } from "./progress";

/** Names the owner, unless the caller is the owner. A journal without an owner belongs to the caller. */
export function findOtherOwner(
  entries: readonly Entry[],
  what: string,
  { urns = [], instance }: Caller,
): string | undefined {
  const owner = findOwningResource(entries, what);
  if (owner === undefined || urns.length === 0) return undefined;
  if (!urns.some((urn) => owner.by.includes(urn))) return owner.by[0];
  const isReplaced = owner.instance !== undefined && instance !== undefined && owner.instance !== instance;
  return isReplaced ? `another instance of ${owner.by[0]}` : undefined;
}

/** The message shown when a previous owner is deleted. */
export function formatPreviousOwnerMessage(what: string, owner: string): string {
  return (
    `no host is touched: this ${what} now belongs to ${owner}, probably because the resource was replaced, or renamed without aliases. ` +
    "To remove it, destroy that resource. Or run pulumi up here first: then it belongs to this one again."
  );
}

/** The text of the "Takes over" row in the new owner's preview. */
export function formatTakeoverNotice(owner: string): string {
  return `from ${owner}, whose deletion then changes no host`;
}
