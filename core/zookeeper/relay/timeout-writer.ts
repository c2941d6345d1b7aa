/**
 * Changes the timeouts that the destination stores for sessions, on behalf of `session-keeper.ts`.
 *
 * ZooKeeper has no request for that. But a createSession request for a session that is already open replaces its stored
 * timeout. `sessions.ts` knows each session's stored timeout, and what it should be extended or restored to.
 */
import { OpCode } from "../protocol/files/txn-types";
import type { LeaderLink } from "./leader-link";
import type { Observer } from "./observer";
import type { PendingRequests } from "./pending-requests";
import { encodeCreateSessionPacket } from "./request-packets";
import { isBrokerRegistration } from "./sessions";

interface TimeoutChange {
  /**
   * Looks a session up in the table of sessions, and returns its new timeout in milliseconds. Returns undefined if the
   * session already has that timeout, or has ended.
   */
  readonly findTimeout: (session: bigint) => number | undefined;
  /** The cxid of the createSession requests. @default 0 */
  readonly cxid?: number;
}

export class TimeoutWriter {
  constructor(
    private readonly link: LeaderLink,
    private readonly pending: PendingRequests,
  ) {}

  /**
   * Sends the requests, and waits without a time limit until the destination has committed them. A lost connection may
   * take requests with it, so those that are still needed are sent again over each new connection.
   *
   * Meanwhile `commit-checker.ts` enters each commit in the table of sessions. `findTimeout` then returns undefined for that
   * session, and the loop ends when it does so for all.
   * @returns the number of sessions that needed a change
   */
  async write(sessions: readonly bigint[], change: TimeoutChange): Promise<number> {
    let packets = this.encodeNeededRequests(sessions, change);
    const changedSessions = packets.length;
    let lastUsedConnection: Observer | undefined;
    while (packets.length > 0) {
      const { connection } = this.link;
      if (connection !== lastUsedConnection) connection?.send(Buffer.concat(packets));
      lastUsedConnection = connection;
      await this.link.waitForEvent();
      packets = this.encodeNeededRequests(sessions, change);
    }
    return changedSessions;
  }

  private encodeNeededRequests(sessions: readonly bigint[], { findTimeout, cxid }: TimeoutChange): Buffer[] {
    const endingSessions = this.findEndingSessions();
    const packets: Buffer[] = [];
    for (const session of sessions) {
      if (endingSessions.has(session)) continue;
      const timeoutMs = findTimeout(session);
      if (timeoutMs !== undefined) packets.push(encodeCreateSessionPacket(session, timeoutMs, cxid));
    }
    return packets;
  }

  /**
   * Finds the sessions that must be left alone because of a relayed request that is not committed yet:
   * - A closeSession, after which our createSession would revive the session.
   * - The registration of a Kafka broker. The relay sends a special timeout with it, which marks the session to be ended at
   *   the cutover (`sessions.ts`), and our request would overwrite that mark.
   */
  private findEndingSessions(): Set<bigint> {
    const endingSessions = new Set<bigint>();
    for (const { txn } of this.pending.list()) {
      if (txn.type === OpCode.closeSession || isBrokerRegistration(txn)) endingSessions.add(txn.clientId);
    }
    return endingSessions;
  }
}
