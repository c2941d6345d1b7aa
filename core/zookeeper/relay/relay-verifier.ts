/**
 * Runs the comparison of the two ensembles' logs (`log-comparison.ts`) for a relay. It decides when and how far to compare,
 * and records each result in the destination's log, so that the next process can continue from there.
 *
 * The ensembles number their transactions independently. The applier's `position` is the old ensemble's last transaction
 * that the destination holds, and its `destinationZxid` is the destination's own last zxid.
 */
import { getEpoch, maxZxid } from "../protocol/files/zxid-order";
import type { VerifiedPosition } from "../protocol/mark";
import type { Server } from "../server/ensemble";
import type { Bookmark } from "./ensemble-log-reader";
import { LogComparison } from "./log-comparison";
import type { Peer } from "./peers";
import type { TxnApplier } from "./txn-applier";
import type { ComparisonResult } from "./txn-pairing";
import { findVerifiedPosition, type PartialSearch } from "./verified-position";

/** What is replicated, and to which servers. */
export interface ReplicationSetup {
  /** The servers of the old ensemble. */
  readonly from: readonly Server[];
  /** The servers of the destination. */
  readonly to: readonly Peer[];
  /** The zxid of the old ensemble's last transaction in the seed snapshot. */
  readonly seed: bigint;
  /** Whether the new servers run 3.5 or later. */
  readonly supportsContainers: boolean;
  /** The position of `seed` in a log of the old ensemble. */
  readonly bookmark?: Bookmark;
}

interface VerifierOptions extends ReplicationSetup {
  /** What the starting relay has seen of the results of earlier processes. */
  readonly comparisonSearch: PartialSearch;
  /** Ends all reading. */
  readonly signal: AbortSignal;
}

export interface VerifyOptions {
  /** A committed zxid of the old ensemble that the destination must have by now. */
  readonly atLeast?: bigint;
  /** Receives the number of transactions that were compared since the seed. */
  readonly onProgress?: (transactions: number) => void;
}

/** Where replication stood when the last comparison began. */
interface LastComparison {
  readonly position: bigint;
  readonly destinationZxid: bigint;
  /** On the clock of `performance.now()`. */
  readonly endedAt: number;
}

/**
 * How often the logs are compared during a long wait. A busy ensemble may purge a log within a minute of writing it.
 */
export const VERIFY_INTERVAL_MS = 10_000;

export class RelayVerifier {
  /** Created on first use, because a relay that only finishes an interrupted cutover never compares. */
  private comparison: LogComparison | undefined;
  private last: LastComparison;

  constructor(
    private readonly applier: TxnApplier,
    private readonly options: VerifierOptions,
  ) {
    const { position, destinationZxid } = applier;
    this.last = { position, destinationZxid, endedAt: performance.now() };
  }

  /**
   * Whether the logs should be compared again, before a server purges them. The destination writes snapshots at every
   * election, so its logs are purged even if nothing is replicated.
   */
  get isDue(): boolean {
    const hasHadElection = getEpoch(this.applier.destinationZxid) > getEpoch(this.last.destinationZxid);
    const hasReplicatedMore = this.applier.position !== this.last.position;
    return (
      hasHadElection || (hasReplicatedMore && performance.now() >= this.last.endedAt + VERIFY_INTERVAL_MS)
    );
  }

  /**
   * Compares the logs as far as the destination holds the transactions.
   * @param lastCommitted the last transaction that the old ensemble is known to have committed. After an aborted cutover
   *   the destination may hold later ones, which are left out.
   */
  async verify(lastCommitted: bigint, { atLeast, onProgress }: VerifyOptions): Promise<VerifiedPosition> {
    const { position, destinationZxid } = this.applier;
    const committedPosition = position < lastCommitted ? position : lastCommitted;
    const bounds = { originalZxid: maxZxid([atLeast, committedPosition]), destinationZxid };
    const comparison = this.comparison ?? (await this.createComparison());
    const verified = await comparison.compareUpTo(bounds, onProgress);
    this.applier.recordVerifiedPosition(verified);
    this.last = { position, destinationZxid, endedAt: performance.now() };
    return verified;
  }

  /** @param tail every transaction of a frozen ensemble after the position that {@link verify} has returned last */
  async verifyTail(tail: readonly Buffer[]): Promise<ComparisonResult> {
    const { destinationZxid } = this.applier;
    const comparison = this.comparison ?? (await this.createComparison());
    return comparison.compareTail(tail, destinationZxid);
  }

  private async createComparison(): Promise<LogComparison> {
    const { from, to, seed, supportsContainers, bookmark, comparisonSearch, signal } = this.options;
    const start = await findVerifiedPosition(to, comparisonSearch, seed);
    const destinationServers = to.map(({ server }) => server);
    const options = { oldServers: from, destinationServers, supportsContainers, bookmark };
    // A concurrent call may have created the comparison during the search, and both calls must use the same one.
    this.comparison ??= new LogComparison(options, start, signal);
    return this.comparison;
  }
}
