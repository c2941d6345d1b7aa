/**
 * Keeps the clients' sessions alive on the destination, which no client can ping before the cutover. It is a part of
 * `TxnApplier`, and uses the same connection to the leader. A session is *kept* if it is to survive the cutover.
 *
 * Two independent things decide how long a session lives.
 *
 * 1. A *touch*, which a follower sends for its clients' pings, moves the session's deadline on the current leader. The relay
 *    touches every session whenever the leader pings it, and chooses how long each touch lasts:
 *      - at first 1 hour, or 2 minutes on 3.4;
 *      - 2 minutes from `shortenKeepAlive` on, which is called at the commit;
 *      - the client's own timeout from `release` on, which is called once clients can connect.
 *
 * 2. The *stored timeout* is what a later leader gives the session after an election. During replication it is extended by minutes.
 *      - `restoreTimeouts` gives the kept sessions their clients' own timeouts back, shortly before a cutover.
 *      - `extendTimeouts` reverses that, if the cutover is abandoned.
 *      - `restoreTimeoutsAtCutover` restores the remaining ones, at the commit.
 *
 * A *revalidation* is the packet with which a follower asks whether a session is still open. It also *takes the session
 * over*: the leader then accepts that session's requests only from the sender.
 *
 * Besides the clients' sessions there is the *relay's own session*, in which it replays the deletion of containers. It is
 * opened for each connection, and closed at the cutover.
 */
import { RELAY_SESSION_ID, RESTORED_AT_CUTOVER_CXID } from "../protocol/mark";
import { PacketType, type QuorumPacket } from "../protocol/quorum-packet";
import { RELAYED_SESSION_EXTENSION_MS } from "../protocol/timeouts";
import { expiredSessionError } from "./diverged";
import type { LeaderLink } from "./leader-link";
import type { Observer } from "./observer";
import type { PendingRequests } from "./pending-requests";
import { encodeCreateSessionPacket, encodeRevalidation } from "./request-packets";
import type { SessionTable } from "./sessions";
import { TimeoutWriter } from "./timeout-writer";
import { TouchWaiter } from "./touch-waiter";

/** The second phase begins with `markCutoverDone`, and the third with `release`. */
type SessionPhase = "relaying" | "cutover done" | "released";

interface SessionKeeperOptions {
  /** The sessions that are open on the destination. `commit-checker.ts` keeps the table up to date until the cutover. */
  readonly sessions: SessionTable;
  readonly link: LeaderLink;
  readonly pending: PendingRequests;
  /** Whether a later touch can bring a session's deadline forward, which it cannot on 3.4. */
  readonly canShortenDeadlines: boolean;
}

/** How long sessions survive without a relay, and therefore how long a run may be interrupted. */
const LONG_KEEP_ALIVE_MS = 3_600_000;
/** Two minutes, which still outlast an election or a restart of the relay. */
const SHORT_KEEP_ALIVE_MS = RELAYED_SESSION_EXTENSION_MS;
const RELAY_SESSION_TIMEOUT_MS = RELAYED_SESSION_EXTENSION_MS;
/** The answer to a revalidation is `long session · boolean isValid`. */
const IS_VALID_OFFSET = 8;

export class SessionKeeper {
  private phase: SessionPhase = "relaying";
  private readonly sessions: SessionTable;
  private readonly link: LeaderLink;
  private readonly timeoutWriter: TimeoutWriter;
  private readonly touchWaiter: TouchWaiter;
  /** How long each touch keeps a session alive, until the sessions are released. */
  private keepAliveMs: number;

  constructor({ sessions, link, pending, canShortenDeadlines }: SessionKeeperOptions) {
    this.sessions = sessions;
    this.link = link;
    this.timeoutWriter = new TimeoutWriter(link, pending);
    this.touchWaiter = new TouchWaiter(link);
    // A long keep-alive is safe only if the cutover can take it back.
    this.keepAliveMs = canShortenDeadlines ? LONG_KEEP_ALIVE_MS : SHORT_KEEP_ALIVE_MS;
  }

  /** Whether the sessions belong to their clients again, so that the relay must no longer take them over. */
  get isCutoverDone(): boolean {
    return this.phase !== "relaying";
  }

  get openSessions(): bigint[] {
    return [...this.sessions.open.keys()];
  }

  /** Lists each open session with the number of milliseconds for which a touch keeps it alive. */
  listTouches(): (readonly [session: bigint, timeoutMs: number])[] {
    // The table holds the stored timeouts, which the cutover has restored to the clients' own by then.
    if (this.phase === "released") return [...this.sessions.open];
    return this.openSessions.map((session) => [session, this.keepAliveMs]);
  }

  /** Moves every session to a new connection, so that late requests from the lost one fail. */
  takeOverSessions(observer: Observer): void {
    // The relay's own session may not exist any more, so it is opened anew and not revalidated. It returns to the table
    // when that is committed.
    this.sessions.open.delete(RELAY_SESSION_ID);
    for (const id of this.sessions.open.keys()) observer.send(encodeRevalidation(id, this.keepAliveMs));
    observer.send(encodeCreateSessionPacket(RELAY_SESSION_ID, RELAY_SESSION_TIMEOUT_MS));
  }

  /**
   * Restores the stored timeouts of the sessions that are kept, while relaying continues. Resolves once the relay's own
   * touches determine their deadlines again.
   */
  async restoreTimeouts(isKept: (session: bigint) => boolean): Promise<void> {
    const changedSessions = await this.timeoutWriter.write(this.openSessions.filter(isKept), {
      findTimeout: (session) => this.sessions.findTimeoutToRestore(session),
    });
    if (changedSessions > 0) await this.touchWaiter.waitUntilOurTouchesPrevail();
  }

  /**
   * Extends all timeouts again that {@link restoreTimeouts} has restored, whether in this relay or in an earlier one.
   */
  async extendTimeouts(): Promise<void> {
    await this.timeoutWriter.write(this.openSessions, {
      findTimeout: (session) => this.sessions.findTimeoutToExtend(session),
    });
  }

  /**
   * Shortens how long each touch keeps a session alive. Call this when the cutover commits. If the run is interrupted
   * from then on, sessions survive only for minutes.
   */
  shortenKeepAlive(): void {
    this.keepAliveMs = SHORT_KEEP_ALIVE_MS;
    this.link.connection?.touchSessions();
  }

  /**
   * Restores the timeouts that {@link restoreTimeouts} has not, such as those of sessions that were opened since. Writes
   * are paused, so this does not wait for any ping.
   *
   * These requests carry a special cxid. If the cutover is interrupted, that cxid tells the next relay that the expiry of
   * these sessions is no divergence (`read-marks.ts`).
   */
  async restoreTimeoutsAtCutover(isKept: (session: bigint) => boolean): Promise<void> {
    await this.timeoutWriter.write(this.openSessions.filter(isKept), {
      findTimeout: (session) => this.sessions.findTimeoutToRestore(session),
      cxid: RESTORED_AT_CUTOVER_CXID,
    });
  }

  /** Call this when the cutover has ended the other sessions. The remaining ones stay alive until {@link release}. */
  markCutoverDone(): void {
    // The end of the relay's own session has been requested, but its commit may come too late to update the table.
    this.sessions.open.delete(RELAY_SESSION_ID);
    this.phase = "cutover done";
    this.link.connection?.touchSessions();
  }

  /**
   * Touches every session one last time, with its own timeout, so that a client that never reconnects loses its session as
   * it would after an election. Resolves when the leader has processed the touch.
   */
  async release(): Promise<void> {
    this.phase = "released";
    while (!this.link.connection) await this.link.waitForEvent();
    this.link.connection.touchSessions();
    await this.touchWaiter.waitUntilLeaderHasProcessed(this.link.connection);
  }

  handlePing(): void {
    this.touchWaiter.notePingAnswered();
  }

  /** Handles the leader's answer to a revalidation. @throws Refusal if a replicated session has expired */
  handleAnswer({ type, data }: QuorumPacket): void {
    if (type !== PacketType.revalidate) return;
    const isOpen = data.readUInt8(IS_VALID_OFFSET) !== 0;
    if (isOpen) return;
    const session = data.readBigInt64BE(0);
    // The relay revalidates its own session only as a probe, whose expected answer is "expired".
    if (session === RELAY_SESSION_ID) this.touchWaiter.noteProbeAnswered();
    else if (this.sessions.open.has(session)) throw expiredSessionError(session);
  }
}
