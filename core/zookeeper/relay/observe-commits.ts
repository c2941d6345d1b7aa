/**
 * Reads every transaction that the destination commits, once and in order, as an observer of its current leader. If the
 * leader is lost, the observer joins the next leader and resumes after the last transaction that it received.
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
  const { after, signal } = options;
  try {
    yield* receiveTransactions(await Observer.join(leader.peer, options), options);
  } catch (error) {
    // If the leader no longer has the missing transactions in memory (3.4 keeps only 500), read them from its log.
    // Nothing writes while the relay is disconnected, so the log has all of them.
    if (error instanceof TransactionGapError) {
      yield* new LogReader(leader.peer.server, error.after).readUpTo(leader.zxid, signal);
      return;
    }
    // The handshake said that the leader lacks our last transaction, but its answer to `srvr` shows that it has it. The
    // handshake only lagged for a moment, so join again.
    if (error instanceof LeaderBehindError && leader.zxid >= after) return;
    throw error;
  }
}

async function* receiveTransactions(
  observer: Observer,
  options: ObserveCommitsOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const closeObserver = () => observer.close();
  options.signal.addEventListener("abort", closeObserver, { once: true });
  try {
    if (!options.signal.aborted) yield* observer.streamTransactions();
  } catch (error) {
    // A gap in the middle of the stream only ends this connection. The caller joins again, and asks for what is
    // missing.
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
