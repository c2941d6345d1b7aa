/**
 * Waits for the effects of *touches*, which `session-keeper.ts` sends to move the deadlines of sessions on the destination's
 * leader. The leader does not answer a touch, so both waits rely on other packets.
 */
import { RELAY_SESSION_ID } from "../protocol/mark";
import { RELAYED_SESSION_EXTENSION_MS } from "../protocol/timeouts";
import type { LeaderLink } from "./leader-link";
import type { Observer } from "./observer";
import { encodeRevalidation } from "./request-packets";

const PINGS_TO_OUTLAST_FOLLOWERS = 3;

export class TouchWaiter {
  private answeredPings = 0;
  private answeredProbes = 0;

  constructor(private readonly link: LeaderLink) {}

  /**
   * Call this after changing stored timeouts. From 3.5 on, a follower that commits such a change touches the session itself, with
   * the new timeout (`LearnerSessionTracker.commitSession`), and so overrides our longer touch. The follower does that in its answer
   * to the leader's next ping, or to the second ping if it lags. Our answer to the third ping therefore has the last word.
   */
  async waitUntilOurTouchesPrevail(): Promise<void> {
    const targetPings = this.answeredPings + PINGS_TO_OUTLAST_FOLLOWERS;
    while (this.answeredPings < targetPings) await this.link.waitForEvent();
  }

  /**
   * Waits until the leader has processed everything that was sent over this connection. The leader reads packets in order, so its
   * answer to a later packet confirms a touch. As that *probe*, we ask whether the relay's own session is still open. The cutover has
   * closed that session, so the leader only answers that it has expired, and no transaction results.
   */
  async waitUntilLeaderHasProcessed(connection: Observer): Promise<void> {
    const answeredBefore = this.answeredProbes;
    connection.send(encodeRevalidation(RELAY_SESSION_ID, RELAYED_SESSION_EXTENSION_MS));
    while (this.answeredProbes === answeredBefore) await this.link.waitForEvent();
  }

  /** Call this whenever we have answered a ping of the leader. */
  notePingAnswered(): void {
    this.answeredPings++;
    this.link.wakeWaiters();
  }

  /** Call this when the leader says that the relay's own session has expired. */
  noteProbeAnswered(): void {
    this.answeredProbes++;
    this.link.wakeWaiters();
  }
}
