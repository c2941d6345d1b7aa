/**
 * Reads every transaction that the destination commits, once and in order, as an observer of its current leader.
 *
 * One loop finds the leader, joins it, and streams its commits. After any of these events, the loop starts again from the last
 * transaction that it has received:
 *
 * | when      | event                                                     | response before joining again                     |
 * | --------- | --------------------------------------------------------- | ------------------------------------------------- |
 * | any time  | there is no leader, or the connection is lost             | none                                              |
 * | joining   | the leader no longer has the next transactions in memory  | read them from the leader's log                   |
 * | joining   | the leader offers less than we have, but `srvr` disagrees | none, because the offer only lagged for a moment  |
 * | streaming | a transaction is missing                                  | none, because the next join asks for it           |
 */
import { setTimeout as pause } from "node:timers/promises";
import { HostUnreachable } from "../../engine/errors";
import { BrokenFileError } from "../protocol/files/broken-file";
import { readTxnZxid } from "../protocol/files/txn";
import { LogReader } from "./log-reader";
import { LeaderBehindError, Observer, TransactionGapError, type ObserverOptions } from "./observer";
import { findLeaderPeer, type Leader, type Peer } from "./peers";

export interface ObserveCommitsOptions extends ObserverOptions {
  readonly signal: AbortSignal;
  /** Called whenever a connection to a leader has ended. */
  readonly onLost?: () => void;
}

export const RECONNECT_DELAY_MS = 50;

/**
 * Yields the committed transactions in batches, and reconnects whenever the leader is lost. Consume the transactions
 * promptly, because unread transactions accumulate in the leader's memory.
 * @throws Refusal if transactions are permanently lost
 */
export async function* observeCommits(
  peers: readonly Peer[],
  options: ObserveCommitsOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const { signal } = options;
  let { after } = options;
  while (!signal.aborted) {
    const leader = await findLeaderPeer(peers);
    try {
      const batches = leader ? readLeaderCommits(leader, { ...options, after }) : [];
      for await (const transactions of batches) {
        const last = transactions.at(-1);
        if (last) after = readTxnZxid(last);
        yield transactions;
      }
    } catch (error) {
      if (!isConnectionLost(error)) throw error;
    }
    if (!signal.aborted) await pause(RECONNECT_DELAY_MS);
  }
}

/** Yields the commits of one leader. Returns without an error if the caller should join again. */
async function* readLeaderCommits(
  leader: Leader,
  options: ObserveCommitsOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const attempt = await tryJoin(leader, options);
  switch (attempt.kind) {
    case "joined":
      return yield* receiveTransactions(attempt.observer, options);
    case "too far behind":
      // Nothing writes while the relay is disconnected, so the log has all the missing transactions.
      return yield* new LogReader(leader.peer.server, attempt.after).readUpTo(leader.zxid, options.signal);
    case "try again":
      return;
  }
}

type JoinAttempt =
  | { readonly kind: "joined"; readonly observer: Observer }
  /** The leader no longer has the transactions after this zxid in memory. 3.4 keeps only 500. */
  | { readonly kind: "too far behind"; readonly after: bigint }
  | { readonly kind: "try again" };

/** @throws LeaderBehindError if the leader really lacks the last transaction that we have received */
async function tryJoin(leader: Leader, options: ObserveCommitsOptions): Promise<JoinAttempt> {
  try {
    return { kind: "joined", observer: await Observer.join(leader.peer, options) };
  } catch (error) {
    if (error instanceof TransactionGapError) return { kind: "too far behind", after: error.after };
    const hasReportedOurLastTxn = leader.zxid >= options.after;
    if (error instanceof LeaderBehindError && hasReportedOurLastTxn) return { kind: "try again" };
    throw error;
  }
}

/** Streams the commits until the connection ends or the signal is aborted, and then closes the connection. */
async function* receiveTransactions(
  observer: Observer,
  options: ObserveCommitsOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const closeObserver = () => observer.close();
  options.signal.addEventListener("abort", closeObserver, { once: true });
  try {
    if (!options.signal.aborted) yield* observer.streamTransactions();
  } catch (error) {
    // A missing transaction only ends this connection (the last row of the table).
    if (!(error instanceof TransactionGapError)) throw error;
  } finally {
    options.signal.removeEventListener("abort", closeObserver);
    closeObserver();
    options.onLost?.();
  }
}

/** Whether the error means a lost connection, as opposed to invalid data. */
function isConnectionLost(error: unknown): boolean {
  return error instanceof HostUnreachable || (error instanceof BrokenFileError && error.kind === "truncated");
}
