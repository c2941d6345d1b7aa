/**
 * Replicates an old ensemble to a new ensemble live. Every transaction that the old ensemble commits is replayed on the
 * destination moments later, in the same session. See docs/live-steps.md.
 *
 * The relay keeps no state of its own. If it is killed at any point, the next relay resumes from the position recorded
 * in the destination's log.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { Server } from "../server/ensemble";
import { counterOf, epochOf } from "../protocol/files/zxid-order";
import type { LogPosition } from "../server/data/walk-logs";
import { Committed, type Bookmark } from "./committed";
import type { Peer } from "./peers";
import { statusOf } from "./status";
import { Submission, type Ended } from "./submission";
import { createsExpiring } from "../protocol/transaction";

export interface RelayOptions {
  readonly from: readonly Server[];
  readonly to: readonly Peer[];
  /** The zxid of the old ensemble's last transaction in the seed snapshot. */
  readonly seed: bigint;
  /** Whether the new servers run 3.5 or later. */
  readonly knowsContainers: boolean;
  /** The position of `seed` in a log of the old ensemble. */
  readonly bookmark?: Bookmark;
  /** Stops the destination from deleting containers and TTL znodes. Called before the first such znode is relayed. */
  readonly suspendExpiry?: () => Promise<void>;
}

export interface RelayProgress {
  /** The old ensemble's last transaction that the destination holds. */
  readonly position: bigint;
  /** The number of transactions that the destination still lacks, including failed requests. */
  readonly behind: number;
  /** The number of transactions that had the same result on the destination since this relay started. */
  readonly verified: number;
}

export interface Finished {
  /** The old ensemble's last transaction. */
  readonly lastZxid: bigint;
  /** The end of the old leader's log. */
  readonly end: LogPosition | undefined;
}

const RELEASE_TIMEOUT_MS = 2_000;

export class Relay {
  private readonly end = new AbortController();
  private readonly sourceEnd = new AbortController();
  private readonly following: Promise<void>;
  private readonly submitting: Promise<void>;
  private readonly committed: Committed;
  private hasExpiring = false;
  /** Whether the relay is waiting for {@link RelayOptions.suspendExpiry}. */
  isSuspending = false;

  private constructor(
    private readonly options: RelayOptions,
    private readonly submission: Submission,
  ) {
    this.committed = new Committed(options.from, submission.position, options.bookmark);
    this.submitting = submission.run(this.end.signal);
    this.following = this.relay();
    for (const running of [this.submitting, this.following]) running.catch(() => {});
  }

  /**
   * Resolves once the position to resume from is known. @throws Refusal if another writer has changed the destination
   */
  static async start(options: RelayOptions): Promise<Relay> {
    const status = await statusOf(options.to, options.seed);
    return new Relay(options, new Submission(options.to, status, options.knowsContainers));
  }

  /** Rejects if the relay fails, and resolves after {@link stop}. */
  async ended(): Promise<void> {
    await Promise.all([this.following, this.submitting]);
  }

  /** Whether a leader of the old ensemble has answered. Until then, the lag is unknown. */
  get isReady(): boolean {
    return this.committed.newest !== undefined;
  }

  progress(): RelayProgress {
    const { position, verified } = this.submission;
    return { position, behind: between(position, this.committed.newest ?? position), verified };
  }

  /** Call this shortly before the cutover, to keep the lag as small as possible. */
  hurry(): void {
    this.committed.isHurried = true;
  }

  /**
   * Copies the rest of the leader's log, after every server of the old ensemble has been stopped, the leader last.
   * Resolves when the new ensemble has committed every transaction.
   * @throws Refusal if the new ensemble stops committing
   */
  async finish(leader: Server): Promise<Finished> {
    this.submission.limitWaiting();
    this.sourceEnd.abort();
    await this.following;
    for await (const transactions of this.committed.rest(leader)) await this.submission.submit(transactions);
    await this.submission.settled();
    this.submission.expectClients();
    return { lastZxid: this.submission.position, end: this.committed.position };
  }

  /** See {@link TxnApplier.restoreTimeouts}. @returns false if the timeouts were not restored within `timeoutMs` */
  restoreTimeouts(isKept: (session: bigint) => boolean, timeoutMs: number): Promise<boolean> {
    return finishesWithin(timeoutMs, this.submission.restoreTimeouts(isKept));
  }

  /**
   * Ends the sessions that are not kept. Otherwise their clients, which open new sessions on the destination, would
   * wait for their own old ephemerals. Kept sessions stay alive until {@link releaseSessions} or {@link stop}.
   */
  endSessions(isKept: (session: bigint) => boolean): Promise<Ended> {
    return this.submission.endSessions(isKept);
  }

  /** See {@link Submission.openSessions}. */
  get openSessions(): bigint[] {
    return this.submission.openSessions;
  }

  /**
   * Stops the relay once clients can use their sessions. It never fails: if the leader does not get our last touch, a
   * session without a client lasts two more minutes at most.
   */
  async releaseSessions(): Promise<void> {
    await Promise.allSettled([finishesWithin(RELEASE_TIMEOUT_MS, this.submission.releaseSessions())]);
    await this.stop();
  }

  /** Stops the relay. A new relay can resume at any time. */
  async stop(): Promise<void> {
    this.sourceEnd.abort();
    this.end.abort();
    await Promise.allSettled([this.following, this.submitting]);
  }

  private async relay(): Promise<void> {
    for await (const transactions of this.committed.transactions(this.sourceEnd.signal)) {
      if (!this.hasExpiring && transactions.some(createsExpiring)) await this.suspendExpiry();
      await this.submission.submit(transactions);
    }
  }

  private async suspendExpiry(): Promise<void> {
    this.hasExpiring = true;
    // The cutover is too close to suspend expiry. If the new leader deletes such a znode before then, the relay fails.
    if (this.committed.isHurried) return;
    this.isSuspending = true;
    await this.options.suspendExpiry?.();
    this.isSuspending = false;
  }
}

/** Returns whether `work` finished within the timeout, and rethrows its error if it fails in that time. */
async function finishesWithin(timeoutMs: number, work: Promise<void>): Promise<boolean> {
  const finished = new AbortController();
  try {
    return await Promise.race([work.then(() => true), pause(timeoutMs, false, { signal: finished.signal })]);
  } finally {
    finished.abort();
  }
}

/**
 * Counts the transactions after `position` up to `newest`. If the epochs differ, only the new epoch is counted, because
 * the length of the old epoch is unknown.
 */
function between(position: bigint, newest: bigint): number {
  if (newest <= position) return 0;
  return Number(epochOf(newest) === epochOf(position) ? newest - position : counterOf(newest));
}
