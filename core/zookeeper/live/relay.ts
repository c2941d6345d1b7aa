/**
 * Lets a new ensemble follow an old one live. Every transaction that the old one commits is repeated there a moment
 * later, by the same session. See docs/live-steps.md.
 *
 * The relay keeps no state of its own. If it is killed, at any moment, the next one continues from what the new
 * ensemble's log says.
 */
import type { Server } from "../ensemble";
import { counterOf, epochOf } from "../files/zxid-order";
import type { LogPosition } from "../snapshot/walk-logs";
import { follow } from "./follow";
import { placeOf, readMissing } from "./gap";
import type { Peer } from "./peers";
import type { SpoolOptions } from "./spool";
import { statusOf } from "./status";
import { Submission } from "./submission";

export interface RelayOptions {
  readonly from: readonly Peer[];
  readonly to: readonly Peer[];
  /** The old ensemble's last transaction in the snapshot that the new one began with. */
  readonly seed: bigint;
  /** Whether the new servers run 3.5 or later. */
  readonly knowsContainers: boolean;
  readonly spool?: SpoolOptions;
}

export interface RelayProgress {
  /** The old ensemble's last transaction that the new one holds. */
  readonly position: bigint;
  /** Transactions that it still lacks, including failed ones. */
  readonly behind: number;
  /** Transactions that had the same result on the new ensemble, since this relay began. */
  readonly verified: number;
  /** Transactions that the new one has, but that {@link Relay.finish} would read again from the leader's log. */
  readonly toReread: number;
}

export interface Finished {
  /** The old ensemble's last transaction. */
  readonly lastZxid: bigint;
  /** Where its leader's log ends. */
  readonly end: LogPosition | undefined;
}

export class Relay {
  private readonly end = new AbortController();
  private readonly sourceEnd = new AbortController();
  private readonly following: Promise<void>;
  private readonly submitting: Promise<void>;
  private newest: bigint;
  /**
   * Whether the old ensemble has sent everything that it had when we joined it. Before that, nobody knows what is
   * missing.
   */
  isReady = false;
  /** Where the log of `leader` has the transaction `last`, which the new ensemble has. */
  private place:
    { readonly leader: string; readonly last: bigint; readonly at: LogPosition | undefined } | undefined;

  private constructor(
    private readonly options: RelayOptions,
    private readonly submission: Submission,
  ) {
    this.newest = submission.position;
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

  progress(): RelayProgress {
    const { position, verified } = this.submission;
    const toReread = between(this.place?.last ?? this.options.seed, position);
    return { position, behind: between(position, this.newest), verified, toReread };
  }

  /**
   * Makes {@link finish} short, because it then reads the leader's log only from here on. Call this while the leader
   * serves.
   */
  async prepareFinish(leader: Server): Promise<void> {
    const last = this.submission.handed;
    this.place = { leader: leader.name, last, at: await placeOf(leader, last) };
  }

  /**
   * Copies the rest after every server of the old ensemble has been stopped, the leader last. The rest is what was
   * received, and what follows it in the leader's log. Resolves when the new ensemble has all of it.
   */
  async finish(leader: Server): Promise<Finished> {
    this.sourceEnd.abort();
    await this.following;
    const from = this.place?.leader === leader.name ? this.place.at : undefined;
    const rest = readMissing(leader, { after: this.submission.handed, from });
    let step = await rest.next();
    for (; !step.done; step = await rest.next()) await this.submission.submit(step.value);
    await this.submission.settled();
    this.submission.expectClients();
    return { lastZxid: this.submission.position, end: step.value };
  }

  /**
   * Ends old sessions. Their clients begin new ones on the new ensemble, and would wait for their old ephemerals.
   * @param kept sessions that stay
   * @returns how many have ended
   */
  endSessions(kept: ReadonlySet<bigint>): Promise<number> {
    return this.submission.endSessions(kept);
  }

  /** Stops the relay. Another one can continue at any time. */
  async stop(): Promise<void> {
    this.sourceEnd.abort();
    this.end.abort();
    await Promise.allSettled([this.following, this.submitting]);
  }

  private async relay(): Promise<void> {
    const transactions = follow(this.options.from, {
      after: this.submission.position,
      signal: this.sourceEnd.signal,
      spool: this.options.spool,
      onReady: ({ last }) => {
        this.newest = last;
        this.isReady = true;
      },
      onReceived: (last) => (this.newest = last),
    });
    for await (const some of transactions) await this.submission.submit(some);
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
