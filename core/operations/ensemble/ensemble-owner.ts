/**
 * A managed ensemble's journal names the Pulumi resource that owns the ensemble. Another resource may take the ensemble over, by
 * naming that owner in its argument `takeOverFrom`. This file detects and records such a takeover.
 */
import { listHostNames } from "../../arguments/hosts";
import { findOwningResource } from "../../engine/journal";
import { discoverEnsemble, saveEnsembleDiscovery } from "../../migration/discovery/discover-ensemble";
import { UNKNOWN_OWNER } from "../../migration/ownership/other-stacks";
import { findOtherOwner } from "../../migration/session/owner";
import type { Caller } from "../../migration/session/progress";
import type { WrittenEnsemble } from "../../zookeeper/config/args";
import { peekAtJournal, tryOnHosts } from "./peek-at-journal";
import { withEnsembleSession } from "./session";

/** Whether a resource other than the caller owns the ensemble. */
export async function isOwnedByAnother(args: WrittenEnsemble, caller: Caller): Promise<boolean> {
  const entries = await peekAtJournal(args);
  const isOwnerRecorded = Boolean(findOwningResource(entries, "ensemble"));
  if (isOwnerRecorded) return findOtherOwner(entries, "ensemble", caller) !== undefined;
  // An ensemble without a recorded owner is taken to be the caller's. With `takeOverFrom: owner@unknown`, the user says that it is not.
  return args.takeOverFrom === UNKNOWN_OWNER;
}

/**
 * Records the caller as the new owner, without touching the servers. If too many hosts are down, a later update records it.
 * @param previous the arguments in Pulumi's state
 * @returns whether the ensemble had another owner
 * @throws NotOwner unless `takeOverFrom` names that owner
 */
export async function reclaimEnsemble(
  written: WrittenEnsemble,
  caller: Caller,
  previous?: WrittenEnsemble,
): Promise<boolean> {
  if (!(await isOwnedByAnother(written, caller))) return false;
  const journalHosts = listHostNames(written.hosts);
  await tryOnHosts(written, (opened) =>
    withEnsembleSession({ args: written, opened, journalHosts, caller }, async (session) => {
      // The new owner may remove `takeOverFrom` at once, after which only the saved values keep the adopted settings.
      const args = await discoverEnsemble(written, previous);
      if (args.pendingAdoption) await saveEnsembleDiscovery(opened, args);
      await session.own("ensemble", { installDir: args.installDir });
    }),
  );
  return true;
}
