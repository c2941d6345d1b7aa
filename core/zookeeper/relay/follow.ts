/**
 * Reads every transaction that the destination commits, once and in order, as an observer of its current leader. If the
 * leader is lost, the observer joins the next leader and resumes after the last transaction that it received.
 */
import { setTimeout as pause } from "node:timers/promises";
import { HostUnreachable } from "../../engine/errors";
import { BrokenFile } from "../protocol/files/broken-file";
import { zxidIn } from "../protocol/files/txn";
import { LogReader } from "./log-reader";
import { Ahead, Gap, Observer, type ObserverOptions } from "./observer";
import { leaderOf, type Leader, type Peer } from "./peers";

export interface FollowOptions extends ObserverOptions {
  readonly signal: AbortSignal;
  readonly onLost?: () => void;
}

const LOOK_EVERY_MS = 50;

/**
 * Consume the transactions promptly, because unread transactions accumulate in the leader's memory.
 * @throws Refusal if transactions are permanently lost
 */
export async function* follow(
  peers: readonly Peer[],
  options: FollowOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const { signal } = options;
  let { after } = options;
  while (!signal.aborted) {
    const leader = await leaderOf(peers);
    try {
      for await (const transactions of leader ? readFrom(leader, { ...options, after }) : []) {
        const last = transactions.at(-1);
        if (last) after = zxidIn(last);
        yield transactions;
      }
    } catch (error) {
      if (!isLost(error)) throw error;
    }
    if (!signal.aborted) await pause(LOOK_EVERY_MS);
  }
}

async function* readFrom(
  leader: Leader,
  options: FollowOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const { after, signal } = options;
  try {
    yield* received(await Observer.join(leader.peer, options), options);
  } catch (error) {
    // A 3.4 leader keeps only 500 transactions in memory. Nothing writes while the relay is away, so the log has the
    // rest.
    if (error instanceof Gap) yield* new LogReader(leader.peer.server, error.after).upTo(leader.zxid, signal);
    else if (!(error instanceof Ahead) || leader.zxid < after) throw error;
  }
}

async function* received(
  observer: Observer,
  options: FollowOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const close = () => observer.close();
  options.signal.addEventListener("abort", close, { once: true });
  try {
    if (!options.signal.aborted) yield* observer.transactions();
  } catch (error) {
    // The next connection fetches the missing transactions.
    if (!(error instanceof Gap)) throw error;
  } finally {
    options.signal.removeEventListener("abort", close);
    close();
    options.onLost?.();
  }
}

/** Whether the error means a lost connection, as opposed to invalid data. */
function isLost(error: unknown): boolean {
  return error instanceof HostUnreachable || (error instanceof BrokenFile && error.kind === "truncated");
}
