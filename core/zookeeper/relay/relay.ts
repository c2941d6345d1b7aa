/**
 * Lets a new ensemble follow an old one live. Every transaction that the old one commits is repeated there a moment
 * later, by the same session. See docs/live-steps.md.
 *
 * The relay keeps no state of its own. If it is killed, at any moment, the next one continues from what the new
 * ensemble's log says.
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
  /** The old ensemble's last transaction in the snapshot that the new one began with. */
  readonly seed: bigint;
  /** Whether the new servers run 3.5 or later. */
  readonly knowsContainers: boolean;
  /** Where a log of the old ensemble has `seed`. */
  readonly bookmark?: Bookmark;
  /** Keeps the new servers from deleting containers and TTL znodes. Called before the first one is relayed. */
  readonly suspendExpiry?: () => Promise<void>;
}

export interface RelayProgress {
  /** The old ensemble's last transaction that the new one holds. */
  readonly position: bigint;
  /** Transactions that it still lacks, including failed ones. */
  readonly behind: number;
  /** Transactions that had the same result on the new ensemble, since this relay began. */
  readonly verified: number;
}

export interface Finished {
  /** The old ensemble's last transaction. */
  readonly lastZxid: bigint;
  /** Where its leader's log ends. */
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
  /** Whether it waits for {@link RelayOptions.suspendExpiry}. */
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

  /** Resolves once we know where to continue. @throws Refusal if the new ensemble has transactions that are not ours */
  static async start(options: RelayOptions): Promise<Relay> {
    const status = await statusOf(options.to, options.seed);
    return new Relay(options, new Submission(options.to, status, options.knowsContainers));
  }

  /** Rejects when the relay cannot go on. Resolves after {@link stop}. */
  async ended(): Promise<void> {
    await Promise.all([this.following, this.submitting]);
  }

  /** Whether a leader of the old ensemble has answered. Before that, nobody knows what is missing. */
  get isReady(): boolean {
    return this.committed.newest !== undefined;
  }

  progress(): RelayProgress {
    const { position, verified } = this.submission;
    return { position, behind: between(position, this.committed.newest ?? position), verified };
  }

  /** Call this when the cutover is near. From then on, the relay stays as close to the old ensemble as it can. */
  hurry(): void {
    this.committed.isHurried = true;
  }

  /**
   * Copies the rest of the leader's log, after every server of the old ensemble has been stopped, the leader last.
   * Resolves when the new ensemble has all of it.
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

  /** See {@link Submission.restoreTimeouts}. @returns false if that has not finished within `timeoutMs` */
  restoreTimeouts(isKept: (session: bigint) => boolean, timeoutMs: number): Promise<boolean> {
    return finishesWithin(timeoutMs, this.submission.restoreTimeouts(isKept));
  }

  /**
   * Ends old sessions. Their clients begin new ones on the new ensemble, and would wait for their old ephemerals. The
   * sessions that are kept stay alive until {@link releaseSessions} or {@link stop}.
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

  /** Stops the relay. Another one can continue at any time. */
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
    // Writes are paused. Should the new leader delete one before the cutover, the relay stops.
    if (this.committed.isHurried) return;
    this.isSuspending = true;
    await this.options.suspendExpiry?.();
    this.isSuspending = false;
  }
}

/** @throws what `work` throws in that time */
async function finishesWithin(timeoutMs: number, work: Promise<void>): Promise<boolean> {
  const finished = new AbortController();
  try {
    return await Promise.race([work.then(() => true), pause(timeoutMs, false, { signal: finished.signal })]);
  } finally {
    finished.abort();
  }
}

/**
 * If `newest` is in another epoch, we do not know how many transactions the old epoch had after `position`. They are
 * left out.
 */
function between(position: bigint, newest: bigint): number {
  if (newest <= position) return 0;
  return Number(epochOf(newest) === epochOf(position) ? newest - position : counterOf(newest));
}
