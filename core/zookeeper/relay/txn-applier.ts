/**
 * Sends the old ensemble's transactions to the destination's leader, as requests in the clients' own sessions, and
 * compares each resulting transaction with the original.
 *
 * We join the leader as an observer, which lets us forward requests as a follower does and receive every commit.
 * Requests are pipelined, and the leader handles them in order.
 *
 * After a lost connection, earlier requests may still arrive. So before resending anything on a new connection:
 * 1. Send a barrier, a request that must fail. Once it is committed, so is every request that arrived before it.
 * 2. Take over every session, so that late requests from the lost connection fail.
 * 3. Send a milestone, which is a second barrier and also records the relay's position (`mark.ts`).
 */
import { setTimeout as pause } from "node:timers/promises";
import { Refusal } from "../../engine/errors";
import { Deadline } from "../../host/deadline";
import { Code } from "../protocol/client/errors";
import { JuteWriter } from "../protocol/client/jute";
import { compareTxns } from "../protocol/compare-txns";
import { encodeCloseSession, findTxnErrorCode, parseTxn, readTxnZxid, type Txn } from "../protocol/files/txn";
import { OpCode } from "../protocol/files/txn-types";
import {
  createBarrierRequest,
  createMilestoneRequest,
  createVerifiedPositionRequests,
  encodeZxidAsCxid,
  isForeignWrite,
  isRelayed,
  isResultOfRequest,
  parseTxnHeader,
  RELAY_SESSION_ID,
  RESTORED_AT_CUTOVER_CXID,
  type FailingRequest,
  type TxnHeader,
  type VerifiedPosition,
} from "../protocol/mark";
import { encodePacket, PacketType, toUnframedBytes, type QuorumPacket } from "../protocol/quorum-packet";
import { RELAYED_SESSION_EXTENSION_MS } from "../protocol/timeouts";
import { normalizeTxn, RELAYED_TXN_LOCATION } from "../protocol/transaction";
import { expiredSessionError, failedRequestError, foreignWriteError, mismatchError } from "./diverged";
import { MiscountedParents } from "./miscounted-parents";
import { observeCommits, RECONNECT_DELAY_MS, type ObserveCommitsOptions } from "./observe-commits";
import type { Observer } from "./observer";
import { findLeaderPeer, LEADER_SILENCE_TIMEOUT_MS, leaderSilentProblem, type Peer } from "./peers";
import { encodeRequestBody } from "./request";
import { END_AT_CUTOVER_TIMEOUT_MS, isBrokerRegistration, type SessionTable } from "./sessions";

/** The state of the destination when the relay starts or resumes. */
export interface ReplicationStatus {
  /** The destination's last zxid that `sessions` and `position` reflect. */
  readonly zxid: bigint;
  /** The sessions that are open on the destination. */
  readonly sessions: SessionTable;
  /** The old ensemble's last transaction that the destination holds. */
  readonly position: bigint;
  /** What the logs that were read for `position` say about the comparison. @default no log was read */
  readonly comparison?: RecordedComparison;
}

export interface RecordedComparison {
  /** The last position that those logs record. */
  readonly verified?: VerifiedPosition;
  /** The zxid before their first record. */
  readonly unreadUpTo: bigint;
}

export interface EndedSessions {
  /** The total number of sessions that were ended. */
  readonly sessions: number;
  /** Sessions that would have been kept, but belong to Kafka brokers that have to register again (`sessions.ts`). */
  readonly brokers: readonly bigint[];
  /** The new ensemble's last transaction afterwards. */
  readonly zxid: bigint;
}

interface PendingRequest {
  readonly txn: Txn;
  readonly packet: Buffer;
}

/** How long sessions survive without a relay, and therefore how long a run may be interrupted. */
const MAX_INTERRUPTION_MS = 3_600_000;
/** The limit on requests in flight. It suffices for 10 000 requests a second over a link with 100 ms of latency. */
export const MAX_PENDING_REQUESTS = 2_000;
const MAX_PENDING_BYTES = 16 * 1024 * 1024;
const APPLIED_POLL_MS = 2;
/** Well below the default of 100 000 transactions per log file, so that a full log contains a milestone. */
const REQUESTS_PER_MILESTONE = 20_000;
/**
 * How many pings to wait for, so that our touch of a session is the last one that the leader sees. From 3.5 on, a
 * follower that commits a createSession touches that session with the new timeout in its answer to the next ping
 * (`LearnerSessionTracker.commitSession`), or to the following ping if it lags. Our answer to a third ping comes later.
 */
const PINGS_TO_OUTLAST_FOLLOWERS = 3;

export class TxnApplier {
  /** The requests in flight, keyed by {@link toRequestKey}, in the order in which they were sent. */
  private readonly pending = new Map<string, PendingRequest>();
  private pendingBytes = 0;
  private readonly sessions: SessionTable;
  /** The old ensemble's zxid of the last transaction that the destination confirmed. */
  private confirmed: bigint;
  lastSubmitted: bigint;
  /**
   * The connection to the destination's leader. Undefined while disconnected or still rejoining, when requests would be
   * lost.
   */
  private connection: Observer | undefined;
  private joining:
    { readonly observer: Observer; readonly barrier: FailingRequest; milestone?: FailingRequest } | undefined;
  /** The barriers of {@link confirmCommitted} that are not committed yet. */
  private readonly barriers = new Set<FailingRequest>();
  private readonly miscountedParents = new MiscountedParents();
  /** The last known leader. Asking it alone avoids waiting for a follower that is down. */
  private leader: Peer | undefined;
  private sinceMilestone = 0;
  private isWaitingLimited = false;
  private isPaused = false;
  /** How long each touch keeps a session alive. On 3.4, a later touch cannot shorten the deadline. */
  private keepAliveMs: number;
  /**
   * `holding`: the cutover is done and clients are about to use their sessions, so the relay only keeps the sessions
   * alive and must not take them over. `released`: the relay's touches carry the clients' own timeouts.
   */
  private state: "relaying" | "holding" | "released" = "relaying";
  /** The pings that we have answered, and the leader's answers to our revalidations of {@link RELAY_SESSION_ID}. */
  private readonly counts = { pings: 0, receipts: 0 };
  private readonly waiting: (() => void)[] = [];
  private failure: { readonly error: unknown } | undefined;
  /** The new ensemble's own last transaction. */
  zxid: bigint;
  /** The number of transactions that the destination committed identically. */
  verified = 0;

  /** @param supportsContainers whether the destination runs 3.5 or later */
  constructor(
    private readonly peers: readonly Peer[],
    private readonly status: ReplicationStatus,
    private readonly supportsContainers: boolean,
  ) {
    this.sessions = status.sessions;
    this.zxid = status.zxid;
    this.confirmed = this.lastSubmitted = status.position;
    this.keepAliveMs = supportsContainers ? MAX_INTERRUPTION_MS : RELAYED_SESSION_EXTENSION_MS;
  }

  /** The old ensemble's last transaction that the destination holds. */
  get position(): bigint {
    return this.pending.size === 0 ? this.lastSubmitted : this.confirmed;
  }

  /** Runs until `signal` is aborted. @throws Refusal if the destination has diverged */
  async run(signal: AbortSignal): Promise<void> {
    const options: ObserveCommitsOptions = {
      after: this.status.zxid,
      signal,
      sessions: () =>
        [...this.sessions.open].map(([id, storedMs]) => [
          id,
          this.state === "released" ? storedMs : this.keepAliveMs,
        ]),
      onPing: () => this.countEvent("pings"),
      onAnswer: (packet) => this.handleAnswer(packet),
      onReady: (observer) => this.handleJoin(observer),
      onLost: () => (this.connection = this.joining = undefined),
    };
    try {
      for await (const transactions of observeCommits(this.peers, options)) {
        if (this.state !== "relaying") continue;
        for (const payload of transactions) this.handleCommit(payload);
        const last = transactions.at(-1);
        if (last) this.zxid = readTxnZxid(last);
        this.wakeWaiters();
      }
    } catch (error) {
      this.failure = { error };
      throw error;
    } finally {
      this.failure ??= { error: new Error("the relay to the new ensemble has ended") };
      this.wakeWaiters();
    }
  }

  /**
   * Resolves once the requests have been sent. Transactions that were submitted before are skipped, because the drain of
   * a cutover and the tailer may both deliver them.
   * @throws the error that ended {@link run}
   */
  submit(transactions: readonly Buffer[]): Promise<void> {
    return this.send(transactions, (zxid) => zxid > this.lastSubmitted);
  }

  private async send(transactions: readonly Buffer[], isDue: (zxid: bigint) => boolean): Promise<void> {
    let packets: Buffer[] = [];
    const flushPackets = () => {
      if (packets.length > 0) this.connection?.send(Buffer.concat(packets));
      packets = [];
    };
    for (const payload of transactions) {
      const txn = normalizeTxn(this.supportsContainers, payload);
      const hasFailed = findTxnErrorCode(RELAYED_TXN_LOCATION, txn) !== undefined;
      const mustWait = () => !this.canSendMoreRequests() || this.miscountedParents.isAnyDeletedBy(txn);
      while (!hasFailed && isDue(txn.zxid) && mustWait()) {
        flushPackets();
        await (this.canSendMoreRequests() ? this.waitUntilApplied() : this.waitForEvent());
      }
      if (!isDue(txn.zxid)) continue;
      if (!hasFailed) {
        const packet = encodeTxnPacket(txn);
        this.pending.set(toRequestKey({ clientId: txn.clientId, cxid: encodeZxidAsCxid(txn.zxid) }), {
          txn,
          packet,
        });
        this.pendingBytes += packet.length;
        this.miscountedParents.add(txn);
        packets.push(packet);
        if (++this.sinceMilestone >= REQUESTS_PER_MILESTONE) {
          packets.push(encodeAlwaysFailingRequest(createMilestoneRequest(txn.zxid)));
          this.sinceMilestone = 0;
        }
      }
      this.lastSubmitted = txn.zxid;
    }
    flushPackets();
  }

  /**
   * Restores the stored timeouts of the sessions that are kept, while relaying continues. Resolves once the relay's own
   * touches determine their deadlines again.
   */
  async restoreTimeouts(isKept: (session: bigint) => boolean): Promise<void> {
    if ((await this.writeTimeouts([...this.sessions.open.keys()].filter(isKept), 0)) === 0) return;
    const targetPings = this.counts.pings + PINGS_TO_OUTLAST_FOLLOWERS;
    while (this.counts.pings < targetPings) await this.waitForEvent();
  }

  /** Takes {@link restoreTimeouts} back, also that of an earlier relay. */
  async extendTimeouts(): Promise<void> {
    await this.writeTimeouts([...this.sessions.open.keys()], 0, (id) =>
      this.sessions.findTimeoutToExtend(id),
    );
  }

  /**
   * Ends every open session that is not to be kept or cannot be kept, which deletes its ephemerals. The remaining
   * sessions get their own timeouts back, and are kept alive until {@link releaseSessions}. Nothing can be submitted
   * afterwards.
   */
  async endSessions(isKept: (session: bigint) => boolean): Promise<EndedSessions> {
    await this.waitUntilCommitted();
    const time = BigInt(new Date().getTime());
    const { open, endingAtCutover } = this.sessions;
    const closing = [...open.keys()].filter(
      (id) => !isKept(id) || endingAtCutover.has(id) || id === RELAY_SESSION_ID,
    );
    const sessions = closing.filter((id) => id !== RELAY_SESSION_ID);
    // The old ensemble never logged these transactions, so they carry the mark of the current position. With a later
    // zxid, a resumed cutover would search the old ensemble's log for a transaction that does not exist.
    await this.send(
      closing.map((clientId) => encodeCloseSession({ clientId, zxid: this.lastSubmitted, time })),
      () => true,
    );
    await this.writeTimeouts([...open.keys()].filter(isKept), RESTORED_AT_CUTOVER_CXID);
    // No client depends on the end of the relay's own session, so that alone is not worth a round trip in the pause.
    if (sessions.length > 0) await this.waitUntilCommitted();
    open.delete(RELAY_SESSION_ID);
    this.state = "holding";
    this.connection?.touchSessions();
    return { sessions: sessions.length, brokers: sessions.filter(isKept), zxid: this.zxid };
  }

  /**
   * The sessions that are open on the destination. After {@link endSessions}, these are the survivors of the cutover.
   */
  get openSessions(): bigint[] {
    return [...this.sessions.open.keys()];
  }

  /**
   * Touches every session one last time, with its own timeout, so that a client that never reconnects loses its session as
   * it would after an election. Resolves when the leader has processed the touch.
   */
  async releaseSessions(): Promise<void> {
    this.state = "released";
    while (!this.connection) await this.waitForEvent();
    const before = this.counts.receipts;
    this.connection.touchSessions();
    // Send a revalidation only to get an answer: the leader reads packets in order, so its answer confirms the touch.
    // The relay's session is closed, so no transaction results.
    this.connection.send(encodeRevalidation(RELAY_SESSION_ID, RELAYED_SESSION_EXTENSION_MS));
    while (this.counts.receipts === before) await this.waitForEvent();
  }

  /**
   * Resolves once the destination has committed everything that was submitted. @throws the error that ended {@link run}
   */
  private async waitUntilCommitted(): Promise<void> {
    while (this.pending.size > 0) await this.waitForEvent();
  }

  /** A leader announces a commit before it applies the transaction. Only the zxid in `srvr` shows that it has. */
  private async waitUntilApplied(): Promise<void> {
    const { lastSubmitted } = this;
    await this.waitUntilCommitted();
    const { zxid } = this;
    for (;;) {
      const leader = await findLeaderPeer(this.leader ? [this.leader] : this.peers);
      this.leader = leader?.peer;
      if (leader && leader.zxid >= zxid) break;
      if (this.failure) throw this.failure.error;
      await pause(leader ? APPLIED_POLL_MS : RECONNECT_DELAY_MS);
    }
    // The tailer and a cutover's drain may both be waiting here, and the other may have sent more by now.
    if (this.lastSubmitted === lastSubmitted) this.miscountedParents.clear();
  }

  /**
   * Sends a barrier and waits for its commit. That confirms everything that was sent before, and proves that the destination
   * has a quorum even if nothing was pending.
   */
  async confirmCommitted(): Promise<void> {
    const barrier = createBarrierRequest();
    this.barriers.add(barrier);
    let sentOver: Observer | undefined;
    while (this.barriers.has(barrier)) {
      if (this.connection !== sentOver) this.connection?.send(encodeAlwaysFailingRequest(barrier));
      sentOver = this.connection;
      await this.waitForEvent();
    }
  }

  /**
   * Like {@link confirmCommitted}, and makes every server compare its tree with the leader's. A failed request carries no
   * digest (`PrepRequestProcessor.pRequest2Txn`), so the relay's own session is opened once more, as after every join.
   */
  commitDigest(): Promise<void> {
    this.connection?.send(encodeCreateSessionPacket(RELAY_SESSION_ID, RELAYED_SESSION_EXTENSION_MS));
    return this.confirmCommitted();
  }

  /** Writes the position into the destination's log. If that is lost, a later comparison only begins earlier. */
  recordVerifiedPosition(position: VerifiedPosition): void {
    const requests = createVerifiedPositionRequests(position);
    this.connection?.send(Buffer.concat(requests.map(encodeAlwaysFailingRequest)));
    this.sinceMilestone += requests.length;
  }

  /**
   * Shortens how long each touch keeps a session alive. Call this at the commit. If the run is interrupted
   * from then on, sessions survive only for minutes.
   */
  shortenKeepAlive(): void {
    this.keepAliveMs = RELAYED_SESSION_EXTENSION_MS;
    this.connection?.touchSessions();
  }

  /**
   * Reopens each session for which `findTimeout` returns a new timeout, by default the client's own.
   * @returns the number of those sessions
   */
  private async writeTimeouts(
    ids: readonly bigint[],
    cxid: number,
    findTimeout = (id: bigint) => this.sessions.findTimeoutToRestore(id),
  ): Promise<number> {
    const buildPackets = () => {
      // Skip sessions that are about to end, because a createSession after the closeSession would revive them.
      const pending = [...this.pending.values()].map(({ txn }) => txn);
      const ending = new Set(
        pending.flatMap((txn) =>
          txn.type === OpCode.closeSession || isBrokerRegistration(txn) ? txn.clientId : [],
        ),
      );
      return ids.flatMap((id) => {
        const timeoutMs = ending.has(id) ? undefined : findTimeout(id);
        return timeoutMs === undefined ? [] : encodeCreateSessionPacket(id, timeoutMs, cxid);
      });
    };
    const { length } = buildPackets();
    let sentOver: Observer | undefined;
    for (let due = buildPackets(); due.length > 0; due = buildPackets()) {
      if (this.connection !== sentOver) this.connection?.send(Buffer.concat(due));
      sentOver = this.connection;
      await this.waitForEvent();
    }
    return length;
  }

  /**
   * Call this at the commit. Until then the relay outlasts any outage of the new ensemble. From now on, a wait ends with
   * a `Refusal` if nothing is committed for a while.
   */
  enableStallTimeout(): void {
    this.isWaitingLimited = true;
    this.wakeWaiters();
  }

  /** While paused, {@link submit} waits. Barriers are still sent, and sessions are kept alive. */
  setPaused(isPaused: boolean): void {
    this.isPaused = isPaused;
    this.wakeWaiters();
  }

  private canSendMoreRequests(): boolean {
    if (this.isPaused) return false;
    const { connection, pending, pendingBytes } = this;
    return (
      connection !== undefined && pending.size < MAX_PENDING_REQUESTS && pendingBytes < MAX_PENDING_BYTES
    );
  }

  /** Waits for the next commit, ping, answer or failure. */
  private async waitForEvent(): Promise<void> {
    if (!this.failure) {
      const woken = new Promise<void>((resolve) => this.waiting.push(resolve));
      const stalledError = () => new Refusal([leaderSilentProblem(this.peers.map(({ server }) => server))]);
      await (this.isWaitingLimited
        ? new Deadline(LEADER_SILENCE_TIMEOUT_MS).race(woken, stalledError)
        : woken);
    }
    if (this.failure) throw this.failure.error;
  }

  private wakeWaiters(): void {
    for (const resolve of this.waiting.splice(0)) resolve();
  }

  private countEvent(event: keyof typeof this.counts): void {
    this.counts[event]++;
    this.wakeWaiters();
  }

  private handleJoin(observer: Observer): void {
    if (this.state !== "relaying") {
      this.connection = observer;
      return this.wakeWaiters();
    }
    this.joining = { observer, barrier: createBarrierRequest() };
    observer.send(encodeAlwaysFailingRequest(this.joining.barrier));
  }

  private handleAnswer({ type, data }: QuorumPacket): void {
    if (type !== PacketType.revalidate || data.readUInt8(8) !== 0) return;
    const session = data.readBigInt64BE(0);
    if (session === RELAY_SESSION_ID) this.countEvent("receipts");
    else if (this.sessions.open.has(session)) throw expiredSessionError(session);
  }

  private handleCommit(payload: Buffer): void {
    const header = parseTxnHeader(payload);
    const replayed = parseTxn(payload);
    const code = findTxnErrorCode(RELAYED_TXN_LOCATION, replayed);
    if (code !== undefined) return this.handleFailedRequest(header, code);
    const pending = isRelayed(header) ? this.pending.get(toRequestKey(header)) : undefined;
    if (!pending) return this.handleUnexpectedTxn(header, payload);
    const { txn, packet } = pending;
    if (compareTxns(txn, replayed) === "different") throw mismatchError(txn, replayed);
    this.sessions.update(txn);
    this.pending.delete(toRequestKey(header));
    this.pendingBytes -= packet.length;
    this.confirmed = txn.zxid;
    this.verified++;
  }

  /**
   * Handles a failed request: a barrier, a milestone, or a relayed transaction that is either a late duplicate or a
   * divergence.
   */
  private handleFailedRequest(header: TxnHeader, code: number): void {
    const { joining } = this;
    for (const barrier of this.barriers)
      if (isResultOfRequest(header, barrier)) this.barriers.delete(barrier);
    if (joining && isResultOfRequest(header, joining.barrier)) {
      const { observer } = joining;
      this.sessions.open.delete(RELAY_SESSION_ID);
      for (const id of this.sessions.open.keys()) observer.send(encodeRevalidation(id, this.keepAliveMs));
      observer.send(encodeCreateSessionPacket(RELAY_SESSION_ID, RELAYED_SESSION_EXTENSION_MS));
      joining.milestone = createMilestoneRequest(this.position);
      observer.send(encodeAlwaysFailingRequest(joining.milestone));
    } else if (joining?.milestone && isResultOfRequest(header, joining.milestone)) {
      const packets = [...this.pending.values()].map(({ packet }) => packet);
      if (packets.length > 0) joining.observer.send(Buffer.concat(packets));
      this.connection = joining.observer;
      this.joining = undefined;
    } else if (this.connection && isRelayed(header)) {
      const pending = this.pending.get(toRequestKey(header));
      // "Session moved" means that the request arrived late from the lost connection, and has already been resent.
      if (pending && code !== Code.sessionMoved) throw failedRequestError(pending.txn, code);
    }
  }

  /** Handles a committed transaction that matches no pending request. */
  private handleUnexpectedTxn(header: TxnHeader, payload: Buffer): void {
    const { type, clientId } = header;
    // Track the createSession transactions that the relay itself requested (`encodeCreateSessionPacket`).
    if (type === OpCode.createSession && (clientId === RELAY_SESSION_ID || this.sessions.open.has(clientId)))
      this.sessions.update(parseTxn(payload));
    if (!isForeignWrite(header)) return;
    if (this.sessions.open.has(header.clientId)) throw expiredSessionError(header.clientId);
    if (header.type !== OpCode.closeSession) throw foreignWriteError(parseTxn(payload));
  }
}

/**
 * Identifies a request by its session and cxid. The cxid alone is not unique: all requests of
 * {@link TxnApplier.endSessions} share one.
 */
function toRequestKey({ clientId, cxid }: Pick<TxnHeader, "clientId" | "cxid">): string {
  return `${clientId}:${cxid}`;
}

function encodeTxnPacket(txn: Txn): Buffer {
  const packet = encodeRequestPacket(
    { clientId: txn.clientId, cxid: encodeZxidAsCxid(txn.zxid), type: txn.type },
    encodeRequestBody(txn),
  );
  return isBrokerRegistration(txn)
    ? Buffer.concat([encodeCreateSessionPacket(txn.clientId, END_AT_CUTOVER_TIMEOUT_MS), packet])
    : packet;
}

/** Encodes a createSession request. For an open session, the request sets the timeout and takes the session over. */
function encodeCreateSessionPacket(clientId: bigint, timeoutMs: number, cxid = 0): Buffer {
  return encodeRequestPacket(
    { clientId, cxid, type: OpCode.createSession },
    toUnframedBytes(new JuteWriter().int(timeoutMs)),
  );
}

/** A request that always fails, because its session does not exist. */
export function encodeAlwaysFailingRequest({ session, cxid }: FailingRequest): Buffer {
  const body = new JuteWriter().string("/zookeeper/there-is-none").int(-1);
  return encodeRequestPacket({ clientId: session, cxid, type: OpCode.delete }, toUnframedBytes(body));
}

function encodeRequestPacket(
  { clientId, cxid, type }: Pick<TxnHeader, "clientId" | "cxid" | "type">,
  body: Buffer,
): Buffer {
  const data = new JuteWriter(body.length + 64).long(clientId).int(cxid).int(type).writeRawBytes(body);
  return encodePacket({ type: PacketType.request, zxid: -1n, data: toUnframedBytes(data), as: "super" });
}

function encodeRevalidation(session: bigint, timeoutMs: number): Buffer {
  const data = new JuteWriter().long(session).int(timeoutMs);
  return encodePacket({ type: PacketType.revalidate, zxid: -1n, data: toUnframedBytes(data) });
}
