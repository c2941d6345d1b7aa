/** Reads from the leader's transaction log which sessions have been active since a cutover, for `check-reconnected.ts`. */
import { MigrationError } from "../../../engine/errors";
import { OpCode } from "../../protocol/files/txn-types";
import { parseTxnHeader } from "../../protocol/mark";
import { isLeaderMode } from "../../protocol/srvr";
import { LogReader } from "../../relay/log-reader";
import type { Ensemble } from "../../server/ensemble";

/** Tracks the activity of sessions in the leader's log since the cutover. Session ids are in decimal. */
export class SessionLog {
  /**
   * The sessions in which a client has sent a request. A client's cxid starts at 1, whereas the leader's own requests
   * have cxid 0.
   */
  readonly active = new Set<string>();
  readonly expired = new Set<string>();
  private reader: LogReader | undefined;

  constructor(
    private readonly ensemble: Ensemble,
    private readonly cutoverZxid: bigint,
  ) {}

  /**
   * Reads the leader's new transactions. Read errors are ignored, and the affected clients are then reported as
   * missing.
   */
  async readNewTransactions(signal: AbortSignal): Promise<void> {
    const statuses = await this.ensemble.status({ quick: true });
    const leader = statuses.find(({ answer }) => answer?.kind === "serving" && isLeaderMode(answer.mode));
    if (leader?.answer?.kind !== "serving") return;
    if (this.reader?.server.name !== leader.server.name)
      this.reader = new LogReader(leader.server, this.reader?.last ?? this.cutoverZxid);
    try {
      for await (const transactions of this.reader.readUpTo(leader.answer.zxid, signal)) {
        for (const { clientId, cxid, type } of transactions.map(parseTxnHeader)) {
          if (cxid > 0) this.active.add(`${clientId}`);
          else if (type === OpCode.closeSession) this.expired.add(`${clientId}`);
        }
      }
    } catch (error) {
      if (!(error instanceof MigrationError)) throw error;
    }
  }
}
