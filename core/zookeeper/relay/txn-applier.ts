/**
 * The destination's side of the relay. It replays the old ensemble's transactions, the *originals*, as requests in the
 * clients' own sessions, and checks what the destination commits.
 *
 * We join the destination's leader as an observer, which lets us forward requests as a follower does, and receive every
 * commit. This class owns that connection, and passes its events to four parts:
 * - `JoinHandshake` makes each new connection safe to send over.
 * - `RequestSender` sends the requests, which are *pending* until they are committed.
 * - `CommitChecker` compares each commit with its pending request.
 * - `SessionKeeper` keeps the sessions alive.
 *
 * The two ensembles number their transactions independently. `destinationZxid` is a zxid of the destination, whereas
 * `lastSubmitted` and `position` are zxids of the old ensemble. Each request carries its original's zxid into the
 * destination's log, from which the next relay learns where to resume (`mark.ts`).
 */
import { encodeCloseSession, findTxnErrorCode, parseTxn, readTxnZxid } from "../protocol/files/txn";
import {
  createBarrierRequest,
  createVerifiedPositionRequests,
  isResultOfRequest,
  parseTxnHeader,
  RELAY_SESSION_ID,
  type FailingRequest,
  type VerifiedPosition,
} from "../protocol/mark";
import { RELAYED_SESSION_EXTENSION_MS } from "../protocol/timeouts";
import { RELAYED_TXN_LOCATION } from "../protocol/transaction";
import { CommitChecker } from "./commit-checker";
import { JoinHandshake } from "./join-handshake";
import { LeaderLink } from "./leader-link";
import { observeCommits, type ObserveCommitsOptions } from "./observe-commits";
import type { Observer } from "./observer";
import type { Peer } from "./peers";
import { PendingRequests } from "./pending-requests";
import type { ReplicationStatus } from "./replication-status";
import { encodeAlwaysFailingRequest, encodeCreateSessionPacket } from "./request-packets";
import { RequestSender } from "./request-sender";
import { SessionKeeper } from "./session-keeper";
import type { SessionTable } from "./sessions";

export interface EndedSessions {
  /** The total number of sessions that were ended. */
  readonly sessions: number;
  /** Sessions that would have been kept, but belong to Kafka brokers that have to register again (`sessions.ts`). */
  readonly brokers: readonly bigint[];
  /** The new ensemble's last transaction afterwards. */
  readonly zxid: bigint;
}

export class TxnApplier {
  /** The destination's last commit. */
  destinationZxid: bigint;
  readonly sessionKeeper: SessionKeeper;
  private readonly handshake: JoinHandshake;
  private readonly sender: RequestSender;
  private readonly checker: CommitChecker;

  // The state that those parts share.
  private readonly link: LeaderLink;
  private readonly pending = new PendingRequests();
  private readonly sessions: SessionTable;

  /** The barriers of {@link confirmCommitted} that are not committed yet. */
  private readonly barriers = new Set<FailingRequest>();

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
        // After the cutover, clients write to the destination, so its commits are no longer checked.
        if (this.sessionKeeper.isCutoverDone) continue;
        for (const payload of transactions) this.handleCommit(payload);
        const last = transactions.at(-1);
        if (last) this.destinationZxid = readTxnZxid(last);
        this.link.wakeWaiters();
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
  async confirmCommitted(): Promise<void> {
    const barrier = createBarrierRequest();
    this.barriers.add(barrier);
    // A barrier is lost with its connection, so send it once over each new one.
    let sentOver: Observer | undefined;
    while (this.barriers.has(barrier)) {
      if (this.link.connection !== sentOver) this.link.connection?.send(encodeAlwaysFailingRequest(barrier));
      sentOver = this.link.connection;
      await this.link.waitForEvent();
    }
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
    await this.sender.waitUntilNonePending();
    const { open, endingAtCutover } = this.sessions;
    const mustEnd = (session: bigint) =>
      !isKept(session) || endingAtCutover.has(session) || session === RELAY_SESSION_ID;
    const endingSessions = [...open.keys()].filter(mustEnd);
    const clientSessions = endingSessions.filter((session) => session !== RELAY_SESSION_ID);

    await this.sendCloseRequests(endingSessions);
    await this.sessionKeeper.restoreTimeoutsAtCutover(isKept);
    // No client depends on the end of the relay's own session, so that alone is not worth a round trip in the pause.
    if (clientSessions.length > 0) await this.sender.waitUntilNonePending();
    this.sessionKeeper.hold();

    // A session that was to be kept ends only if it is in `endingAtCutover`, which holds the sessions of Kafka brokers.
    const brokers = clientSessions.filter(isKept);
    return { sessions: clientSessions.length, brokers, zxid: this.destinationZxid };
  }

  /**
   * The old ensemble never logged the end of these sessions, so we make up the originals. They all repeat the current zxid.
   * With a later one, a resumed cutover would search the old ensemble's log for a transaction that does not exist.
   */
  private sendCloseRequests(sessions: readonly bigint[]): Promise<void> {
    const time = BigInt(new Date().getTime());
    const originals = sessions.map((clientId) =>
      encodeCloseSession({ clientId, zxid: this.lastSubmitted, time }),
    );
    return this.sender.send(originals, "send repeated zxids");
  }

  private handleCommit(payload: Buffer): void {
    const header = parseTxnHeader(payload);
    const txn = parseTxn(payload);
    const errorCode = findTxnErrorCode(RELAYED_TXN_LOCATION, txn);
    if (errorCode === undefined) return this.checker.checkSuccess(header, txn);

    // The request has failed, as every barrier does.
    for (const barrier of this.barriers) {
      if (isResultOfRequest(header, barrier)) this.barriers.delete(barrier);
    }
    // During a handshake, other failures are not checked: they come from the lost connection, and are sent again.
    if (this.link.state.kind === "ready") this.checker.checkFailure(header, errorCode);
    else this.handshake.handleFailedRequest(header);
  }
}
