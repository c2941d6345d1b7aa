/**
 * Follows the zxids of a tail while `copy-log-tail.ts` copies it, and refuses as soon as they do not continue the seed. The
 * donor's logs can have changed in two ways since the seed was made:
 *
 * - They were cut back. A server that loses the lead may truncate its log (`Learner.syncWithLeader`, TRUNC), in which case
 *   the seed holds writes that were never acknowledged. So the first record read must be the seed's last transaction.
 * - They lack the end of an epoch, because the donor received that from a new leader as a snapshot. The zxids in the logs
 *   cannot show such a gap, because every epoch counts from the start again. The names of the donor's snapshots do.
 */
import { defineProblem, Refusal } from "../../../engine/errors";
import { formatZxid } from "../../protocol/files/file-name";
import { findProvenGap } from "../../protocol/files/zxid-gaps";
import { classifyZxidOrder } from "../../protocol/files/zxid-order";

interface SeedEnd {
  /** The seed's last transaction. */
  readonly zxid: bigint;
  /** The donor's log that had this transaction. Undefined if the seed was made from a snapshot alone. */
  readonly log: string | undefined;
}

export class ContinuityCheck {
  /** The highest zxid so far. */
  lastZxid: bigint;
  private isSeedEndConfirmed: boolean;

  /**
   * @param where the donor's log directory, for messages
   * @param snapshotZxids the zxids in the names of the donor's snapshots
   */
  constructor(
    private readonly where: string,
    private readonly seedEnd: SeedEnd,
    private readonly snapshotZxids: readonly bigint[],
  ) {
    this.lastZxid = seedEnd.zxid;
    // A seed that was made without a log has no record to confirm.
    this.isSeedEndConfirmed = seedEnd.log === undefined;
  }

  /** @param file the donor's log that holds the transaction. Omitted for a transaction from another server */
  add(zxid: bigint, file?: string): void {
    if (!this.isSeedEndConfirmed) this.confirmSeedEnd(zxid, file);
    if (classifyZxidOrder(this.lastZxid, zxid) === "new-epoch") this.requireEpochComplete(zxid);
    if (zxid > this.lastZxid) this.lastZxid = zxid;
  }

  /** Call this at the end of the donor's logs, in case they have had no record at all. */
  requireSeedEndFound(): void {
    if (!this.isSeedEndConfirmed) throw this.buildSeedEndRefusal(undefined);
  }

  /**
   * Refuses if the donor has a snapshot whose zxid lies between the last transaction and the next.
   * @param nextZxid omitted at the end of the tail
   */
  requireEpochComplete(nextZxid?: bigint): void {
    const gap = findProvenGap(this.lastZxid, nextZxid, { snapshotZxids: this.snapshotZxids });
    if (gap !== undefined) throw new Refusal([tailIncompleteProblem(this.where, this.lastZxid, gap)]);
  }

  private confirmSeedEnd(firstZxid: bigint, file: string | undefined): void {
    // The first record comes from a later log if the seed's log is gone, or now ends before the seed's last record.
    if (file !== this.seedEnd.log) throw this.buildSeedEndRefusal(undefined);
    if (firstZxid !== this.seedEnd.zxid) throw this.buildSeedEndRefusal(firstZxid);
    this.isSeedEndConfirmed = true;
  }

  /** @param foundZxid the transaction that the log has in place of the seed's last one, if any */
  private buildSeedEndRefusal(foundZxid: bigint | undefined): Refusal {
    return buildTruncatedLogRefusal(`${this.where}/${this.seedEnd.log}`, this.seedEnd.zxid, foundZxid);
  }
}

const tailIncompleteProblem = defineProblem(
  "log-replaced-by-snapshot",
  (where: string, last: bigint, found: string) => ({
    where,
    message: `this server's transaction log no longer continues the data that was copied from it before the write pause: it has logs up to ${formatZxid(last)}, and then ${found}.`,
    fix: "The server received a snapshot from another leader since. Run the same command again: it copies that snapshot.",
  }),
);

function buildTruncatedLogRefusal(where: string, after: bigint, found: bigint | undefined): Refusal {
  return new Refusal([
    {
      code: "log-cut-back",
      where,
      message:
        "this server's transaction log no longer continues the data that was copied from it before the write pause. " +
        `The copy ends at zxid ${formatZxid(after)}, where the log now has ${found === undefined ? "no transaction" : formatZxid(found)}.`,
      fix: "This happens after a leader election or a purge of the logs. The copy is not used. Run the same command again, which makes a new one.",
    },
  ]);
}
