/**
 * Keeps the clients' sessions alive on the destination, which no client can ping before the cutover. It is a part of
 * `TxnApplier`, and uses the same connection to the leader.
 *
 * Two things decide how long a session lives:
 * - A *touch*, which a follower sends for its clients' pings, moves the session's deadline on the current leader. The relay
 *   touches every session whenever the leader pings it, and chooses how long each touch lasts.
 * - The *stored timeout* is what a later leader gives the session after an election.
 *
 * | from this call on                      | stored timeout of a kept session | a touch lasts             |
 * | -------------------------------------- | -------------------------------- | ------------------------- |
 * | (replication)                          | extended by minutes              | 1 hour, or 2 min on 3.4   |
 * | `restoreTimeouts`, before a cutover    | the client's own                 | the same                  |
 * | `extendTimeouts`, if that is abandoned | extended again                   | the same                  |
 * | `shortenKeepAlive`, at the commit      | the same                         | 2 min                     |
 * | `restoreTimeoutsAtCutover`, and `hold` | the client's own                 | 2 min                     |
 * | `release`, once clients can connect    | the client's own                 | the client's own timeout  |
 *
 * A *revalidation* is the packet with which a follower asks whether a session is still open. It also *takes the session
 * over*: the leader then accepts that session's requests only from the sender.
 *
 * Besides the clients' sessions there is the *relay's own session*, in which it replays the deletion of containers. It is
 * opened for each connection, and `TxnApplier.endSessions` closes it at the cutover.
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

/** `holding` begins with {@link SessionKeeper.hold}, and `released` with {@link SessionKeeper.release}. */
type SessionPhase = "relaying" | "holding" | "released";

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
/**
 * How many pings to wait for, so that our touch of a session is the last one that the leader sees. From 3.5 on, a
 * follower that commits a createSession touches that session with the new timeout in its answer to the next ping
 * (`LearnerSessionTracker.commitSession`), or to the following ping if it lags. Our answer to a third ping comes later.
 */
const PINGS_TO_OUTLAST_FOLLOWERS = 3;
/** The answer to a revalidation is `long session · boolean isValid`. */
const IS_VALID_OFFSET = 8;

export class SessionKeeper {
  private phase: SessionPhase = "relaying";
  private readonly sessions: SessionTable;
  private readonly link: LeaderLink;
  private readonly timeoutWriter: TimeoutWriter;
  /** How long each touch keeps a session alive. */
  private keepAliveMs: number;
  private answeredPings = 0;
  /** How many requests of {@link awaitRoundTrip} the leader has answered. */
  private completedRoundTrips = 0;

  constructor({ sessions, link, pending, canShortenDeadlines }: SessionKeeperOptions) {
    this.sessions = sessions;
    this.link = link;
    this.timeoutWriter = new TimeoutWriter(link, pending);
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
    if (changedSessions === 0) return;
    const targetPings = this.answeredPings + PINGS_TO_OUTLAST_FOLLOWERS;
    while (this.answeredPings < targetPings) await this.link.waitForEvent();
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
   * Restores the timeouts that {@link restoreTimeouts} has not, such as those of sessions that were opened since. These
   * requests carry a special cxid. If the cutover is interrupted, that cxid tells the next relay that the expiry of these
   * sessions is no divergence (`read-marks.ts`).
   */
  async restoreTimeoutsAtCutover(isKept: (session: bigint) => boolean): Promise<void> {
    await this.timeoutWriter.write(this.openSessions.filter(isKept), {
      findTimeout: (session) => this.sessions.findTimeoutToRestore(session),
      cxid: RESTORED_AT_CUTOVER_CXID,
    });
  }

  /** Call this when the cutover has ended the other sessions. The remaining ones stay alive until {@link release}. */
  hold(): void {
    // The end of the relay's own session has been requested, but its commit may come too late to update the table.
    this.sessions.open.delete(RELAY_SESSION_ID);
    this.phase = "holding";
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
    await this.awaitRoundTrip(this.link.connection);
  }

  handlePing(): void {
    this.answeredPings++;
    this.link.wakeWaiters();
  }

  /** Handles the leader's answer to a revalidation. @throws Refusal if a replicated session has expired */
  handleAnswer({ type, data }: QuorumPacket): void {
    if (type !== PacketType.revalidate) return;
    const isOpen = data.readUInt8(IS_VALID_OFFSET) !== 0;
    if (isOpen) return;
    const session = data.readBigInt64BE(0);
    if (session === RELAY_SESSION_ID) this.completeRoundTrip();
    else if (this.sessions.open.has(session)) throw expiredSessionError(session);
  }

  /**
   * Waits until the leader has processed everything that was sent over this connection. A touch has no answer, but the
   * leader reads packets in order, so any later answer confirms it. We provoke one by revalidating the relay's own session.
   * That session is closed by now, so the leader only answers that it has expired, and no transaction results.
   */
  private async awaitRoundTrip(connection: Observer): Promise<void> {
    const completedBefore = this.completedRoundTrips;
    connection.send(encodeRevalidation(RELAY_SESSION_ID, RELAY_SESSION_TIMEOUT_MS));
    while (this.completedRoundTrips === completedBefore) await this.link.waitForEvent();
  }

  private completeRoundTrip(): void {
    this.completedRoundTrips++;
    this.link.wakeWaiters();
  }
}
