/**
 * Sends barriers to the destination's leader, and waits for their commits. A barrier is a request that is made to fail. The leader
 * commits requests in order, so the commit of a barrier confirms everything that was sent before it.
 */
import {
  createBarrierRequest,
  isResultOfRequest,
  type FailingRequest,
  type TxnHeader,
} from "../protocol/mark";
import type { LeaderLink } from "./leader-link";
import type { Observer } from "./observer";
import { encodeAlwaysFailingRequest } from "./request-packets";

export class Barriers {
  private readonly uncommitted = new Set<FailingRequest>();

  constructor(private readonly link: LeaderLink) {}

  async sendAndAwaitCommit(): Promise<void> {
    const barrier = createBarrierRequest();
    this.uncommitted.add(barrier);
    // A barrier is lost with its connection, so send it once over each new one.
    let sentOver: Observer | undefined;
    while (this.uncommitted.has(barrier)) {
      if (this.link.connection !== sentOver) this.link.connection?.send(encodeAlwaysFailingRequest(barrier));
      sentOver = this.link.connection;
      await this.link.waitForEvent();
    }
  }

  /** Call this for each committed transaction that reports a failed request. */
  handleFailedRequest(header: TxnHeader): void {
    for (const barrier of this.uncommitted) {
      if (isResultOfRequest(header, barrier)) this.uncommitted.delete(barrier);
    }
  }
}
