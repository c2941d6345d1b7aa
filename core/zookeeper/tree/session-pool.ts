/**
 * A pool of sessions with one ensemble, opened on demand and used round-robin.
 *
 * Reads need many sessions. A server takes only one request from a connection in each round of its selector. So 100 000
 * getACL requests over 3 connections cost it twice the processor time that they cost over 30 (measured, 3.7.1). But
 * each session costs two transactions, one to open and one to close it. So the pool grows only while all its sessions
 * are busy.
 */
import type { ZooKeeperClient } from "../protocol/client";
import { explainKeeperError } from "./errors";
import type { Namespace } from "./namespace";

export class SessionPool {
  private turn = 0;
  /** The number of {@link withSession} calls in progress. */
  private busy = 0;
  private closed = false;
  private readonly opening = new Set<Promise<void>>();

  private constructor(
    private readonly namespace: Namespace,
    private maxSessions: number,
    private readonly clients: ZooKeeperClient[],
  ) {}

  /** Opens one session, synced with the leader. More are opened on demand, up to `maxSessions` in total. */
  static async open(namespace: Namespace, maxSessions: number): Promise<SessionPool> {
    const limit = Math.min(maxSessions, namespace.maxSessions ?? Infinity);
    return new SessionPool(namespace, limit, [await openSyncedSession(namespace)]);
  }

  async withSession<T>(work: (client: ZooKeeperClient) => Promise<T>): Promise<T> {
    this.turn = (this.turn + 1) % this.clients.length;
    this.busy++;
    // The new session opens in the background and serves later calls. This call shares an existing one.
    if (this.busy > this.clients.length) this.openExtraSession();
    try {
      return await work(this.clients[this.turn] as ZooKeeperClient);
    } catch (error) {
      throw explainKeeperError(this.namespace, error);
    } finally {
      this.busy--;
    }
  }

  async close(): Promise<void> {
    this.closed = true;
    await Promise.all(this.opening);
    await Promise.all(this.clients.map((client) => client.close()));
  }

  /**
   * Opens one more session. If the server refuses (`maxClientCnxns`), the pool stops growing, which only slows the
   * work.
   */
  private openExtraSession(): void {
    if (this.closed || this.clients.length + this.opening.size >= this.maxSessions) return;
    const addSession = (client: ZooKeeperClient) => {
      this.clients.push(client);
    };
    const stopGrowing = () => {
      this.maxSessions = this.clients.length;
    };
    const opened = openSyncedSession(this.namespace).then(addSession, stopGrowing);
    this.opening.add(opened);
    void opened.then(() => this.opening.delete(opened));
  }
}

async function openSyncedSession(namespace: Namespace): Promise<ZooKeeperClient> {
  const client = await namespace.open();
  try {
    await client.sync();
    return client;
  } catch (error) {
    await client.close();
    throw error;
  }
}
