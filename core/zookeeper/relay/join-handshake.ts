/**
 * Makes a new connection to the destination's leader safe for the relay's requests (`txn-applier.ts`).
 *
 * After a lost connection, requests that were sent over it may still reach the leader. If the relay simply sent its
 * uncommitted requests again, some could be applied twice. So each connection begins with these steps:
 * 1. Send a barrier. Once it is committed, so is every request that arrived before it.
 * 2. Take over every session, so that the leader accepts its requests only from the new connection, and late requests
 *    from the lost connection fail.
 * 3. Send a *milestone*, which is a second barrier and also records the relay's position in the log (`mark.ts`).
 * 4. Once the milestone is committed, send the requests again that are still pending. The link is now ready.
 *
 * The barrier and the milestone are made to fail, so their commits arrive as failed requests.
 */
import {
  createBarrierRequest,
  createMilestoneRequest,
  isResultOfRequest,
  type TxnHeader,
} from "../protocol/mark";
import type { LeaderLink } from "./leader-link";
import type { Observer } from "./observer";
import type { PendingRequests } from "./pending-requests";
import { encodeAlwaysFailingRequest } from "./request-packets";
import type { SessionKeeper } from "./session-keeper";

interface HandshakeOptions {
  /** Its state says which step the handshake has reached. */
  readonly link: LeaderLink;
  readonly pending: PendingRequests;
  readonly sessionKeeper: SessionKeeper;
  /** Returns the old ensemble's last transaction that the destination holds. */
  readonly getPosition: () => bigint;
}

export class JoinHandshake {
  constructor(private readonly options: HandshakeOptions) {}

  /** Call this for each new connection. */
  begin(observer: Observer): void {
    const { link, sessionKeeper } = this.options;
    // After the cutover, nothing is sent again and the sessions belong to their clients, so no handshake is needed.
    if (sessionKeeper.isCutoverDone) {
      link.state = { kind: "ready", observer };
      link.wakeWaiters();
      return;
    }
    const barrier = createBarrierRequest();
    link.state = { kind: "awaiting barrier", observer, barrier };
    observer.send(encodeAlwaysFailingRequest(barrier));
  }

  /** Takes the next step if this is the commit that the handshake is waiting for. */
  handleFailedRequest(header: TxnHeader): void {
    const { state } = this.options.link;
    if (state.kind === "awaiting barrier" && isResultOfRequest(header, state.barrier)) {
      this.takeOverAndSendMilestone(state.observer);
    } else if (state.kind === "awaiting milestone" && isResultOfRequest(header, state.milestone)) {
      this.resendPendingRequests(state.observer);
    }
  }

  private takeOverAndSendMilestone(observer: Observer): void {
    const { link, sessionKeeper, getPosition } = this.options;
    sessionKeeper.takeOverSessions(observer);
    const milestone = createMilestoneRequest(getPosition());
    link.state = { kind: "awaiting milestone", observer, milestone };
    observer.send(encodeAlwaysFailingRequest(milestone));
  }

  private resendPendingRequests(observer: Observer): void {
    const { link, pending } = this.options;
    const packets = pending.list().map(({ packet }) => packet);
    if (packets.length > 0) observer.send(Buffer.concat(packets));
    link.state = { kind: "ready", observer };
  }
}
