/**
 * The destination's side of the relay. It replays the old ensemble's transactions, the *originals*, as requests in the
 * clients' own sessions, and checks what the destination commits.
 *
 * We join the destination's leader as an observer, which lets us forward requests as a follower does, and receive every
 * commit. This class owns that connection, and passes its events to five parts:
 * - `JoinHandshake` makes each new connection safe to send over.
 * - `RequestSender` sends the requests, which are *pending* until they are committed.
 * - `CommitChecker` compares each commit with its pending request.
 * - `SessionKeeper` keeps the sessions alive.
 * - `Barriers` confirms that everything sent so far is committed.
 *
 * The two ensembles number their transactions independently. `destinationZxid` is a zxid of the destination, whereas
 * `lastSubmitted` and `position` are zxids of the old ensemble. Each request carries its original's zxid into the
 * destination's log, from which the next relay learns where to resume (`mark.ts`).
 */
import { findTxnErrorCode, parseTxn, readTxnZxid } from "../protocol/files/txn";
import {
  createVerifiedPositionRequests,
  parseTxnHeader,
  RELAY_SESSION_ID,
  type VerifiedPosition,
} from "../protocol/mark";
import { RELAYED_SESSION_EXTENSION_MS } from "../protocol/timeouts";
import { RELAYED_TXN_LOCATION } from "../protocol/transaction";
import { Barriers } from "./barriers";
import { closeSessionsAtCutover, type ClosedSessions } from "./close-sessions";
import { CommitChecker } from "./commit-checker";
import { JoinHandshake } from "./join-handshake";
import { LeaderLink } from "./leader-link";
import { observeCommits, type ObserveCommitsOptions } from "./observe-commits";
import type { Peer } from "./peers";
import { PendingRequests } from "./pending-requests";
import type { ReplicationStatus } from "./replication-status";
import { encodeCreateSessionPacket } from "./request-packets";
import { RequestSender } from "./request-sender";
import { SessionKeeper } from "./session-keeper";
import type { SessionTable } from "./sessions";

export interface EndedSessions extends ClosedSessions {
  /** The new ensemble's last transaction afterwards. */
  readonly zxid: bigint;
}

export class TxnApplier {
  /** The destination's last commit. It no longer advances after {@link endSessions}. */
  destinationZxid: bigint;
  readonly sessionKeeper: SessionKeeper;
  private readonly handshake: JoinHandshake;
  private readonly sender: RequestSender;
  private readonly checker: CommitChecker;
  private readonly barriers: Barriers;

  // The state that those parts share.
  /** The connection. The handshake makes it ready, and {@link run} marks it as lost or ended. */
  private readonly link: LeaderLink;
  /** The sender adds each request, and the checker removes each one when it is committed. */
  private readonly pending = new PendingRequests();
  /** The sessions that are open on the destination. The checker updates the table with each commit. */
  private readonly sessions: SessionTable;

  /** @param supportsContainers whether the destination runs 3.5 or later */
  constructor(
    private readonly peers: readonly Peer[],
    { zxid, sessions, position }: ReplicationStatus,
    supportsContainers: boolean,
  ) {
    this.destinationZxid = zxid;
    this.sessions = sessions;
    this.link = new LeaderLink(peers);
    const { link, pending } = this;
    // Both containers and the shortening of deadlines need 3.5 or later.
    const sessionKeeper = new SessionKeeper({
      sessions,
      link,
      pending,
      canShortenDeadlines: supportsContainers,
    });
    const getPosition = () => this.position;
    const getDestinationZxid = () => this.destinationZxid;
    this.sessionKeeper = sessionKeeper;
    this.handshake = new JoinHandshake({ link, pending, sessionKeeper, getPosition });
    this.sender = new RequestSender(
      { peers, link, pending, supportsContainers, getDestinationZxid },
      position,
    );
    this.checker = new CommitChecker(pending, sessions, position);
    this.barriers = new Barriers(link);
  }

  /** The last original that was sent, or passed over because it had failed on the old ensemble. */
  get lastSubmitted(): bigint {
    return this.sender.lastSubmitted;
  }

  /** The last original that the destination holds. If nothing is pending, that includes those that were passed over. */
  get position(): bigint {
    return this.pending.isEmpty ? this.sender.lastSubmitted : this.checker.lastConfirmed;
  }

  /** The number of originals that the destination has committed since this relay started. */
  get replayedTxns(): number {
    return this.checker.replayedTxns;
  }

  /** Receives and checks the destination's commits until `signal` is aborted. @throws Refusal if it has diverged */
  async run(signal: AbortSignal): Promise<void> {
    const options: ObserveCommitsOptions = {
      after: this.destinationZxid,
      signal,
      sessions: () => this.sessionKeeper.listTouches(),
      onPing: () => this.sessionKeeper.handlePing(),
      onAnswer: (packet) => this.sessionKeeper.handleAnswer(packet),
      onReady: (observer) => this.handshake.begin(observer),
      onLost: () => (this.link.state = { kind: "disconnected" }),
    };
    try {
      for await (const transactions of observeCommits(this.peers, options)) {
        // After the cutover, clients write to the destination. Their commits are not checked, and no caller waits for them. The
        // connection then serves only to keep the sessions alive.
        if (!this.sessionKeeper.isCutoverDone) this.handleCommits(transactions);
      }
    } catch (error) {
      this.link.end(error);
      throw error;
    }
    this.link.end(new Error("the relay to the new ensemble has ended"));
  }

  /**
   * Resolves once the requests have been sent. Transactions that were submitted before are skipped, because the drain of
   * a cutover and the tailer may both deliver them.
   * @throws the error that ended {@link run}
   */
  submit(transactions: readonly Buffer[]): Promise<void> {
    return this.sender.send(transactions, "skip repeated zxids");
  }

  /** While paused, {@link submit} waits. Barriers are still sent, and sessions are kept alive. */
  setPaused(isPaused: boolean): void {
    this.sender.setPaused(isPaused);
  }

  /**
   * Sends a barrier and waits for its commit. That confirms everything that was sent before, and proves that the destination
   * has a quorum even if nothing was pending.
   */
  confirmCommitted(): Promise<void> {
    return this.barriers.sendAndAwaitCommit();
  }

  /**
   * Like {@link confirmCommitted}, and makes every server compare its tree with the leader's. Servers compare when a
   * transaction carries a digest, and a failed request such as a barrier carries none
   * (`PrepRequestProcessor.pRequest2Txn`). So a harmless request that succeeds is sent first: it reopens the session
   * that the relay has for its own use.
   */
  commitDigest(): Promise<void> {
    this.link.connection?.send(encodeCreateSessionPacket(RELAY_SESSION_ID, RELAYED_SESSION_EXTENSION_MS));
    return this.confirmCommitted();
  }

  /**
   * Records in the destination's log how far the logs of both ensembles were found equal. The record is not confirmed:
   * if it is lost, a later comparison only begins earlier.
   */
  recordVerifiedPosition(position: VerifiedPosition): void {
    this.sender.sendRecords(createVerifiedPositionRequests(position));
  }

  /**
   * Call this when the cutover commits. Until then the relay outlasts any outage of the new ensemble. From now on, a
   * wait ends with a `Refusal` if nothing is committed for a while.
   */
  enableStallTimeout(): void {
    this.link.enableStallTimeout();
  }

  /**
   * Ends every open session that is not to be kept or cannot be kept, which deletes its ephemerals. The remaining
   * sessions get their own timeouts back, and are kept alive until {@link SessionKeeper.release}. Nothing can be submitted
   * afterwards.
   */
  async endSessions(isKept: (session: bigint) => boolean): Promise<EndedSessions> {
    const { sessions, sender, sessionKeeper } = this;
    const closed = await closeSessionsAtCutover({ sessions, sender, sessionKeeper }, isKept);
    return { ...closed, zxid: this.destinationZxid };
  }

  private handleCommits(transactions: readonly Buffer[]): void {
    for (const payload of transactions) this.handleCommit(payload);
    const last = transactions.at(-1);
    if (last) this.destinationZxid = readTxnZxid(last);
    this.link.wakeWaiters();
  }

  private handleCommit(payload: Buffer): void {
    const header = parseTxnHeader(payload);
    const txn = parseTxn(payload);
    const errorCode = findTxnErrorCode(RELAYED_TXN_LOCATION, txn);
    if (errorCode === undefined) return this.checker.checkSuccess(header, txn);

    // The request has failed, as every barrier does.
    this.barriers.handleFailedRequest(header);
    // During a handshake, other failures are not checked: they come from the lost connection, and are sent again.
    if (this.link.state.kind === "ready") this.checker.checkFailure(header, errorCode);
    else this.handshake.handleFailedRequest(header);
  }
}
