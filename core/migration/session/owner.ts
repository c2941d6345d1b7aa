/**
 * Tracks which Pulumi resource owns a migration or an ensemble.
 *
 * When a resource is renamed, Pulumi creates the new resource and then deletes the old one, which must not undo the
 * migration. Every create or update therefore records its resource as the owner in the journal, and deleting a previous
 * owner changes nothing on the hosts.
 */
import type { Entry } from "../../engine/journal";
import { findOwningResource } from "../../engine/journal";
import type { Caller } from "./progress";

/** Returns the owner's URN, unless the caller is the owner. A journal without an owner belongs to the caller. */
export function findOtherOwner(
  entries: readonly Entry[],
  what: string,
  { urns = [] }: Caller,
): string | undefined {
  const owner = findOwningResource(entries, what);
  if (owner === undefined || urns.length === 0) return undefined;
  return urns.some((urn) => owner.includes(urn)) ? undefined : owner[0];
}

/** The message shown when a previous owner is deleted. */
export function formatPreviousOwnerMessage(what: string, owner: string): string {
  return (
    `no host is touched: this ${what} now belongs to ${owner}, probably because the resource was renamed without aliases. ` +
    "To remove it, destroy that resource. Or run pulumi up here first: then it belongs to this one again."
  );
}

/** The text of the "Takes over" row in the new owner's preview. */
export function formatTakeoverNotice(owner: string): string {
  return `it from ${owner}; deleting that resource then changes no host`;
}
