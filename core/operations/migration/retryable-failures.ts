/** Decides from an error whether the failed work may be repeated without an operator. Pure. */
import { isCausedBy, requiresDecision } from "../../engine/advice";
import { HostUnreachable, type MigrationError } from "../../engine/errors";
import { JournalUnavailable } from "../../journal/journal-unavailable";
import { LockHeld, LockLost, LockUnavailable } from "../../journal/lock-errors";
import { EnsembleClaimed } from "../../migration/session/claim-guard";
import { ConsumerCutOff, RepointFailed } from "../repoint/repoint-errors";
import { RecoveryIncomplete } from "./recover";

/** Whether the recovery of a cutover makes another attempt. Clients are waiting, so it does unless that is known to be useless. */
export function isWorthRetrying(error: MigrationError): boolean {
  // Another migration has taken one of the ensembles, and will not give it back by itself.
  if (error instanceof EnsembleClaimed) return false;
  // The recovery has done all that it may do, and writes are still paused.
  if (error instanceof RecoveryIncomplete) return false;
  // A consumer that was reached and has failed all the same, for example in its restart, would most likely fail in the same way again.
  if (error instanceof RepointFailed) return isAccessFailure(error);
  return true;
}

/** Whether the work has failed only because hosts, the network, the lock or the journal were unavailable. */
export function isAccessFailure(error: unknown): boolean {
  const causes = [ConsumerCutOff, HostUnreachable, JournalUnavailable, LockHeld, LockLost, LockUnavailable];
  return isCausedBy(error, ...causes) && !requiresDecision(error);
}
