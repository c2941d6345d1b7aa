/**
 * Which Pulumi resource owns a migration or an ensemble.
 *
 * When a resource is renamed, Pulumi creates a new one and then deletes the old one. That must not undo the migration.
 * So each resource that creates or updates it is written to the journal on the hosts as its owner. When an earlier
 * owner is deleted, nothing changes on the hosts.
 */
import type { Entry } from "../../engine/journal";
import { ownerOf } from "../../engine/journal";
import type { Caller } from "./progress";

/** The owner, if it is another resource than the caller. A journal without an owner belongs to the caller. */
export function otherOwner(
  entries: readonly Entry[],
  what: string,
  { urns = [] }: Caller,
): string | undefined {
  const owner = ownerOf(entries, what);
  if (owner === undefined || urns.length === 0) return undefined;
  return urns.some((urn) => owner.includes(urn)) ? undefined : owner[0];
}

/** The message when an earlier owner is deleted. */
export function formatTakenOver(what: string, owner: string): string {
  return (
    `no host is touched: this ${what} now belongs to ${owner}, probably because the resource was renamed without aliases. ` +
    "To remove it, destroy that resource. Or run pulumi up here first: then it belongs to this one again."
  );
}

/** For the preview of the new owner. */
export function formatTakesOver(owner: string): string {
  return `it from ${owner}; deleting that resource then changes no host`;
}
