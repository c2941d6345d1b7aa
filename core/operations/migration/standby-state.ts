/**
 * What the process of a standby (`standby.ts`) remembers from one attempt to the next, and whether it goes on after a failure.
 *
 * An attempt connects, takes the lock, and replicates until something fails, so it nearly always ends with an error. The attempt
 * reports its progress here, because the phase in which the error occurs decides what follows:
 *
 * | phase       | the attempt                                        | after an error, the standby                     |
 * | ----------- | -------------------------------------------------- | ----------------------------------------------- |
 * | connecting  | has neither begun nor resumed a copy               | tries again, unless this was its first attempt  |
 * | copying     | is making a new copy                               | ends                                            |
 * | replicating | has a complete copy, or is resuming an earlier one | tries again                                     |
 * | failed      | has met a failure that the operator must see       | ends                                            |
 *
 * There is one exception: after the loss of the lock, the standby tries again in every phase.
 */
import type { MigrationError } from "../../engine/errors";
import { LockLost } from "../../journal/lock-errors";

type Phase = "connecting" | "copying" | "replicating" | "failed";

export class StandbyState {
  /** False during the first attempt. */
  isRetry = false;

  /**
   * Whether this process has begun or resumed a standby's run, and has not undone that run itself. If the run is then
   * missing from the journal, another command has ended the standby.
   */
  expectsRunInJournal = false;

  /** The fingerprint of the arguments with which the trial of the cutover has last passed. Absent until it has passed. */
  provenArguments: string | undefined;

  private phase: Phase = "connecting";

  /** Applies the table at the top of this file to the error that has ended the current attempt. */
  mayTryAgain(error: MigrationError): boolean {
    if (error instanceof LockLost) return true;
    if (this.phase === "connecting") return this.isRetry;
    return this.phase === "replicating";
  }

  markRetry(): void {
    this.phase = "connecting";
    this.isRetry = true;
  }

  /** A new copy begins by undoing any earlier run. */
  markCopying(): void {
    this.phase = "copying";
    this.expectsRunInJournal = false;
  }

  /** This process begins a new run, or takes up the run in the journal. */
  markRunStarted(): void {
    this.expectsRunInJournal = true;
  }

  /** This process has undone its own run after a failure. */
  markRunUndone(): void {
    this.expectsRunInJournal = false;
  }

  markReplicating(): void {
    this.phase = "replicating";
  }

  /** The error that is thrown next ends the standby. */
  markFailed(): void {
    this.phase = "failed";
  }
}
