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
import { Refusal } from "../../engine/errors";
import { Deadline } from "../../host/deadline";
import { JuteWriter } from "../protocol/client/jute";
import type { Txn } from "../protocol/files/txn";
import { endOfSession, txnOf, zxidIn } from "../protocol/files/txn";
import { OpCode } from "../protocol/files/txn-types";
import { expired, failed, foreign, other } from "./diverged";
import { follow, type FollowOptions } from "./follow";
import {
  barrier,
  headerOf,
  isForeign,
  isRelayed,
  isSame,
  markOf,
  milestoneAt,
  OWN_SESSION,
  RESTORED_AT_CUTOVER,
  type Failing,
  type Header,
} from "../protocol/mark";
import type { Observer } from "./observer";
import { LEADER_SILENCE_TIMEOUT_MS, leaderSilent, type Peer } from "./peers";
import { encodePacket, PacketType, unframed, type QuorumPacket } from "../protocol/quorum-packet";
import { requestOf } from "./request";
import { SESSION_MS } from "../protocol/timeouts";
import { inTermsOf, isFailed } from "../protocol/transaction";
import { DOOMED_MS, registersBroker, type Sessions } from "./sessions";

/** The state of the destination when the relay starts or resumes. */
export interface Status {
  /** The destination's last zxid that `sessions` and `position` reflect. */
  readonly zxid: bigint;
  /** The sessions that are open on the destination. */
  readonly sessions: Sessions;
  /** The old ensemble's last transaction that the destination holds. */
  readonly position: bigint;
}

export interface Ended {
  /** The total number of sessions that were ended. */
  readonly sessions: number;
  /** Sessions that would have been kept, but belong to Kafka brokers that have to register again (`sessions.ts`). */
  readonly brokers: readonly bigint[];
  /** The new ensemble's last transaction afterwards. */
  readonly zxid: bigint;
}

interface Pending {
  readonly txn: Txn;
  readonly packet: Buffer;
}

/** How long sessions survive without a relay, and therefore how long a run may be interrupted. */
const INTERRUPTED_MS = 3_600_000;
/** The limit on requests in flight. It suffices for 10 000 requests a second over a link with 100 ms of latency. */
export const MAX_PENDING = 2_000;
const MAX_PENDING_BYTES = 16 * 1024 * 1024;
const SESSION_MOVED = -118;
/** Well below the default of 100 000 transactions per log file, so that a full log contains a milestone. */
const MILESTONE_EVERY = 20_000;
/**
 * From 3.5 on, a follower that commits a createSession touches that session with the new timeout in its answer to the next
 * ping (`LearnerSessionTracker.commitSession`), or to the following ping if it lags. Our answer to a third ping comes
 * later.
 */
const PINGS_TO_OUTLAST_FOLLOWERS = 3;

export class Submission {
  /** The requests in flight, keyed by {@link toRequestKey}, in the order in which they were sent. */
  private readonly pending = new Map<string, Pending>();
  private pendingBytes = 0;
  private readonly sessions: Sessions;
  /**
   * The old ensemble's zxids of the last transaction that the destination confirmed, and of the last that was
   * submitted.
   */
  private confirmed: bigint;
  handed: bigint;
  /** Undefined while disconnected or still rejoining, when requests would be lost. */
  private connection: Observer | undefined;
  private joining:
    { readonly observer: Observer; readonly barrier: Failing; milestone?: Failing } | undefined;
  private sinceMilestone = 0;
  private isWaitingLimited = false;
  /** How long each touch keeps a session alive. On 3.4, a later touch cannot shorten the deadline. */
  private keptMs: number;
  /**
   * `holding`: the cutover is done and clients are about to use their sessions, so the relay only keeps the sessions
   * alive and must not take them over. `released`: the relay's touches carry the clients' own timeouts.
   */
  private state: "relaying" | "holding" | "released" = "relaying";
  /** The pings that we have answered, and the leader's answers to our revalidations of {@link OWN_SESSION}. */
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
    private readonly status: Status,
    private readonly knowsContainers: boolean,
  ) {
    this.sessions = status.sessions;
    this.zxid = status.zxid;
    this.confirmed = this.handed = status.position;
    this.keptMs = knowsContainers ? INTERRUPTED_MS : SESSION_MS;
  }

  /** The old ensemble's last transaction that the destination holds. */
  get position(): bigint {
    return this.pending.size === 0 ? this.handed : this.confirmed;
  }

  /** Runs until `signal` is aborted. @throws Refusal if the destination has diverged */
  async run(signal: AbortSignal): Promise<void> {
    const options: FollowOptions = {
      after: this.status.zxid,
      signal,
      sessions: () =>
        [...this.sessions.open].map(([id, storedMs]) => [
          id,
          this.state === "released" ? storedMs : this.keptMs,
        ]),
      onPing: () => this.count("pings"),
      onAnswer: (packet) => this.answered(packet),
      onReady: (observer) => this.joined(observer),
      onLost: () => (this.connection = this.joining = undefined),
    };
    try {
      for await (const transactions of follow(this.peers, options)) {
        if (this.state !== "relaying") continue;
        for (const payload of transactions) this.committed(payload);
        const last = transactions.at(-1);
        if (last) this.zxid = zxidIn(last);
        this.wake();
      }
    } catch (error) {
      this.failure = { error };
      throw error;
    } finally {
      this.failure ??= { error: new Error("the relay to the new ensemble has ended") };
      this.wake();
    }
  }

  /** Resolves once the requests have been sent. @throws the error that ended {@link run} */
  async submit(transactions: readonly Buffer[]): Promise<void> {
    let packets: Buffer[] = [];
    const send = () => {
      if (packets.length > 0) this.connection?.send(Buffer.concat(packets));
      packets = [];
    };
    for (const payload of transactions) {
      const txn = inTermsOf(this.knowsContainers, payload);
      if (!isFailed(txn)) {
        while (!this.hasRoom()) {
          send();
          await this.change();
        }
        const packet = packetFor(txn);
        this.pending.set(toRequestKey({ clientId: txn.clientId, cxid: markOf(txn.zxid) }), { txn, packet });
        this.pendingBytes += packet.length;
        packets.push(packet);
        if (++this.sinceMilestone >= MILESTONE_EVERY) {
          packets.push(failingPacket(milestoneAt(txn.zxid)));
          this.sinceMilestone = 0;
        }
      }
      this.handed = txn.zxid;
    }
    send();
  }

  /**
   * Restores the stored timeouts of the sessions that are kept, while relaying continues. Resolves once the relay's own
   * touches determine their deadlines again.
   */
  async restoreTimeouts(isKept: (session: bigint) => boolean): Promise<void> {
    if ((await this.storeOwnTimeouts([...this.sessions.open.keys()].filter(isKept), 0)) === 0) return;
    const enough = this.counts.pings + PINGS_TO_OUTLAST_FOLLOWERS;
    while (this.counts.pings < enough) await this.change();
  }

  /**
   * Ends every open session that is not to be kept or cannot be kept, which deletes its ephemerals. The remaining
   * sessions get their own timeouts back, and are kept alive until {@link releaseSessions}. Nothing can be submitted
   * afterwards.
   */
  async endSessions(isKept: (session: bigint) => boolean): Promise<Ended> {
    await this.settled();
    const time = BigInt(new Date().getTime());
    const { open, doomed } = this.sessions;
    const over = [...open.keys()].filter((id) => !isKept(id) || doomed.has(id) || id === OWN_SESSION);
    const sessions = over.filter((id) => id !== OWN_SESSION);
    // The old ensemble never logged these transactions, so they carry the mark of the current position. With a later
    // zxid, a resumed cutover would search the old ensemble's log for a transaction that does not exist.
    await this.submit(over.map((clientId) => endOfSession({ clientId, zxid: this.handed, time })));
    await this.storeOwnTimeouts([...open.keys()].filter(isKept), RESTORED_AT_CUTOVER);
    await this.settled();
    this.state = "holding";
    this.connection?.touch();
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
    while (!this.connection) await this.change();
    const before = this.counts.receipts;
    this.connection.touch();
    // The leader reads packets in order, so its answer confirms the touch. The session is closed, so no transaction
    // results.
    this.connection.send(revalidation(OWN_SESSION, SESSION_MS));
    while (this.counts.receipts === before) await this.change();
  }

  /**
   * Resolves once the destination has committed everything that was submitted. @throws the error that ended {@link run}
   */
  async settled(): Promise<void> {
    while (this.pending.size > 0) await this.change();
  }

  /**
   * Call this when the cutover has begun. If the run is interrupted from then on, sessions survive only for minutes.
   */
  expectClients(): void {
    this.keptMs = SESSION_MS;
    this.connection?.touch();
  }

  /**
   * Reopens each session that has an extended timeout, with the client's own timeout.
   * @returns the number of sessions that had an extended timeout
   */
  private async storeOwnTimeouts(ids: readonly bigint[], cxid: number): Promise<number> {
    const findDue = () => {
      // Skip sessions that are about to end, because a createSession after the closeSession would revive them.
      const pending = [...this.pending.values()].map(({ txn }) => txn);
      const ending = new Set(
        pending.flatMap((txn) =>
          txn.type === OpCode.closeSession || registersBroker(txn) ? txn.clientId : [],
        ),
      );
      return ids.flatMap((id) => {
        const timeoutMs = ending.has(id) ? undefined : this.sessions.findTimeoutToRestore(id);
        return timeoutMs === undefined ? [] : sessionPacket(id, timeoutMs, cxid);
      });
    };
    const { length } = findDue();
    let sentOver: Observer | undefined;
    for (let due = findDue(); due.length > 0; due = findDue()) {
      if (this.connection !== sentOver) this.connection?.send(Buffer.concat(due));
      sentOver = this.connection;
      await this.change();
    }
    return length;
  }

  /**
   * Call this once writes are paused. Until then the relay outlasts any outage of the new ensemble. From now on, a wait
   * ends with a `Refusal` if nothing is committed for a while, so that the move can be undone.
   */
  limitWaiting(): void {
    this.isWaitingLimited = true;
    this.wake();
  }

  private hasRoom(): boolean {
    const { connection, pending, pendingBytes } = this;
    return connection !== undefined && pending.size < MAX_PENDING && pendingBytes < MAX_PENDING_BYTES;
  }

  /** Waits for the next commit, ping, answer or failure. */
  private async change(): Promise<void> {
    if (!this.failure) {
      const woken = new Promise<void>((resolve) => this.waiting.push(resolve));
      const stalled = () => new Refusal([leaderSilent(this.peers)]);
      await (this.isWaitingLimited ? new Deadline(LEADER_SILENCE_TIMEOUT_MS).race(woken, stalled) : woken);
    }
    if (this.failure) throw this.failure.error;
  }

  private wake(): void {
    for (const resolve of this.waiting.splice(0)) resolve();
  }

  private count(event: keyof typeof this.counts): void {
    this.counts[event]++;
    this.wake();
  }

  private joined(observer: Observer): void {
    if (this.state !== "relaying") {
      this.connection = observer;
      return this.wake();
    }
    this.joining = { observer, barrier: barrier() };
    observer.send(failingPacket(this.joining.barrier));
  }

  private answered({ type, data }: QuorumPacket): void {
    if (type !== PacketType.revalidate || data.readUInt8(8) !== 0) return;
    const session = data.readBigInt64BE(0);
    if (session === OWN_SESSION) this.count("receipts");
    else if (this.sessions.open.has(session)) throw expired(session);
  }

  private committed(payload: Buffer): void {
    const header = headerOf(payload);
    if (header.type === OpCode.error) return this.refused(payload, header);
    const pending = isRelayed(header) ? this.pending.get(toRequestKey(header)) : undefined;
    if (!pending) return this.unexpected(header, payload);
    const { txn, packet } = pending;
    const echo = inTermsOf(this.knowsContainers, payload);
    if (echo.type !== txn.type || echo.clientId !== txn.clientId || !echo.body.equals(txn.body)) {
      throw other(txn, echo);
    }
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
  private refused(payload: Buffer, header: Header): void {
    const { joining } = this;
    if (joining && isSame(header, joining.barrier)) {
      const { observer } = joining;
      this.sessions.open.delete(OWN_SESSION);
      for (const id of this.sessions.open.keys()) observer.send(revalidation(id, this.keptMs));
      observer.send(sessionPacket(OWN_SESSION, SESSION_MS));
      joining.milestone = milestoneAt(this.position);
      observer.send(failingPacket(joining.milestone));
    } else if (joining?.milestone && isSame(header, joining.milestone)) {
      const packets = [...this.pending.values()].map(({ packet }) => packet);
      if (packets.length > 0) joining.observer.send(Buffer.concat(packets));
      this.connection = joining.observer;
      this.joining = undefined;
    } else if (this.connection && isRelayed(header)) {
      const pending = this.pending.get(toRequestKey(header));
      const error = txnOf(payload);
      // "Session moved" means that the request arrived late from the lost connection, and has already been resent.
      if (pending && error.body.readInt32BE() !== SESSION_MOVED) throw failed(pending.txn, error);
    }
  }

  /** Handles a committed transaction that matches no pending request. */
  private unexpected(header: Header, payload: Buffer): void {
    const { type, clientId } = header;
    // This is the result of a request from `encodeSessionPacket`.
    if (type === OpCode.createSession && (clientId === OWN_SESSION || this.sessions.open.has(clientId)))
      this.sessions.update(txnOf(payload));
    if (!isForeign(header)) return;
    if (this.sessions.open.has(header.clientId)) throw expired(header.clientId);
    if (header.type !== OpCode.closeSession) throw foreign(txnOf(payload));
  }
}

/** The cxid alone is not unique: all requests of {@link Submission.endSessions} share one. */
function toRequestKey({ clientId, cxid }: Pick<Header, "clientId" | "cxid">): string {
  return `${clientId}:${cxid}`;
}

function packetFor(txn: Txn): Buffer {
  const packet = request({ clientId: txn.clientId, cxid: markOf(txn.zxid), type: txn.type }, requestOf(txn));
  return registersBroker(txn) ? Buffer.concat([sessionPacket(txn.clientId, DOOMED_MS), packet]) : packet;
}

/** Encodes a createSession request. For an open session, the request sets the timeout and takes the session over. */
function sessionPacket(clientId: bigint, timeoutMs: number, cxid = 0): Buffer {
  return request({ clientId, cxid, type: OpCode.createSession }, unframed(new JuteWriter().int(timeoutMs)));
}

/** A request that always fails, because its session does not exist. */
export function failingPacket({ session, cxid }: Failing): Buffer {
  const body = new JuteWriter().string("/zookeeper/there-is-none").int(-1);
  return request({ clientId: session, cxid, type: OpCode.delete }, unframed(body));
}

function request({ clientId, cxid, type }: Pick<Header, "clientId" | "cxid" | "type">, body: Buffer): Buffer {
  const data = new JuteWriter(body.length + 64).long(clientId).int(cxid).int(type).encoded(body);
  return encodePacket({ type: PacketType.request, zxid: -1n, data: unframed(data), as: "super" });
}

function revalidation(session: bigint, timeoutMs: number): Buffer {
  const data = new JuteWriter().long(session).int(timeoutMs);
  return encodePacket({ type: PacketType.revalidate, zxid: -1n, data: unframed(data) });
}
