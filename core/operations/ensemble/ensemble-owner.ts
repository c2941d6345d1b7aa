/**
 * A managed ensemble's journal names the Pulumi resource that owns the ensemble. Another resource may take the ensemble over, by
 * naming that owner in its argument `takeOverFrom`. This file detects and records such a takeover.
 */
import { listHostNames } from "../../arguments/hosts";
import { findOwningResource } from "../../engine/journal";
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
 * @returns whether the ensemble had another owner
 * @throws NotOwner unless `takeOverFrom` names that owner
 */
export async function reclaimEnsemble(args: WrittenEnsemble, caller: Caller): Promise<boolean> {
  if (!(await isOwnedByAnother(args, caller))) return false;
  await tryOnHosts(args, (opened) =>
    withEnsembleSession({ args, opened, journalHosts: listHostNames(args.hosts), caller }, (session) =>
      session.own("ensemble", { installDir: args.installDir }),
    ),
  );
  return true;
}
