/**
 * Checks each transaction that the destination commits while it replicates (`txn-applier.ts`), and keeps the pending
 * requests and the table of sessions up to date with it.
 *
 * | the transaction                                       | what follows                                   |
 * | ----------------------------------------------------- | ---------------------------------------------- |
 * | is the result of a pending request                    | it must have the same effect as the original   |
 * | opens a session, or gives one another timeout         | the table is updated, if it is a known session |
 * | is a *foreign write*, which the relay did not request | the ensembles have diverged                    |
 * | is anything else, such as a late duplicate            | it is ignored                                  |
 *
 * A request that replays an original is called *relayed*, and is recognized by its cxid (`mark.ts`).
 */
import { Code } from "../protocol/client/errors";
import { compareTxns } from "../protocol/compare-txns";
import type { Txn } from "../protocol/files/txn";
import { OpCode } from "../protocol/files/txn-types";
import { isForeignWrite, isRelayed, RELAY_SESSION_ID, type TxnHeader } from "../protocol/mark";
import { expiredSessionError, failedRequestError, foreignWriteError, mismatchError } from "./diverged";
import type { PendingRequests } from "./pending-requests";
import type { SessionTable } from "./sessions";

export class CommitChecker {
  /** The number of originals that the destination has committed with the same effect. */
  replayedTxns = 0;

  constructor(
    private readonly pending: PendingRequests,
    private readonly sessions: SessionTable,
    /** The old ensemble's zxid of the last original that the destination has committed. */
    public lastConfirmed: bigint,
  ) {}

  /** Checks a transaction that has succeeded on the destination. @throws Refusal if it shows a divergence */
  checkSuccess(header: TxnHeader, committed: Txn): void {
    const request = isRelayed(header) ? this.pending.find(header) : undefined;
    if (request) this.confirmRequest(header, request.txn, committed);
    else if (header.type === OpCode.createSession) this.trackSessionTimeout(committed);
    else if (isForeignWrite(header)) this.checkForeignWrite(committed);
  }

  /** Checks a request that has failed on the destination. @throws Refusal if it was one that had to succeed */
  checkFailure(header: TxnHeader, errorCode: number): void {
    const request = isRelayed(header) ? this.pending.find(header) : undefined;
    // "Session moved" means that the request arrived late from a lost connection, and has already been sent again.
    if (request && errorCode !== Code.sessionMoved) throw failedRequestError(request.txn, errorCode);
  }

  private confirmRequest(header: TxnHeader, original: Txn, committed: Txn): void {
    if (compareTxns(original, committed) === "different") throw mismatchError(original, committed);
    this.sessions.update(original);
    this.pending.remove(header);
    this.lastConfirmed = original.zxid;
    this.replayedTxns++;
  }

  /** The relay sends a createSession to open its own session, and to change the timeout of a replicated one. */
  private trackSessionTimeout(createSession: Txn): void {
    const { clientId } = createSession;
    const isKnownSession = clientId === RELAY_SESSION_ID || this.sessions.open.has(clientId);
    if (isKnownSession) this.sessions.update(createSession);
  }

  private checkForeignWrite(txn: Txn): void {
    // No client can reach a replicated session on the destination, so this is the leader ending that session.
    if (this.sessions.open.has(txn.clientId)) throw expiredSessionError(txn.clientId);
    // The end of a session that was never replicated is harmless: any znode that it had created would have been reported.
    if (txn.type !== OpCode.closeSession) throw foreignWriteError(txn);
  }
}
