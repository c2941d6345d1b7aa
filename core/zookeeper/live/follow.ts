/**
 * Reads every transaction that an ensemble commits, once and in order, no matter which server leads and how long we
 * were away.
 *
 * We join a leader and read without delay into a spool. If the leader has forgotten some transactions, we first pass on
 * those from its log, and then what it sends. When the leader is gone or the spool is full, we join the next one and
 * continue where this one ended.
 */
import { setTimeout as pause } from "node:timers/promises";
import { HostUnreachable } from "../../engine/errors";
import { BrokenFile } from "../files/broken-file";
import { zxidIn } from "../files/txn";
import { readMissing } from "./gap";
import { Ahead, Gap, Observer, type ObserverOptions } from "./observer";
import { leaderOf, type Leader, type Peer } from "./peers";
import { Spool, type SpoolOptions } from "./spool";

export interface FollowOptions extends ObserverOptions {
  readonly spool?: SpoolOptions;
  /** Ends the reading after everything that was received has been passed on. */
  readonly signal: AbortSignal;
  readonly onLost?: () => void;
  /** Called with the last transaction that has arrived, long before it is passed on. */
  readonly onReceived?: (last: bigint) => void;
}

const LOOK_EVERY_MS = 50;

/** @throws Refusal if some transactions are lost for good */
export async function* follow(
  peers: readonly Peer[],
  options: FollowOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const { signal } = options;
  let { after } = options;
  while (!signal.aborted) {
    const joined = await join(peers, { ...options, after });
    for await (const transactions of joined ? received(joined, options) : []) {
      const last = transactions.at(-1);
      if (last) after = zxidIn(last);
      yield transactions;
    }
    if (!signal.aborted) await pause(LOOK_EVERY_MS);
  }
}

interface Joined {
  readonly leader: Leader;
  readonly observer: Observer;
  /** The transactions that the leader has forgotten. */
  readonly missing?: { readonly after: bigint; readonly upTo: bigint };
}

/** @returns undefined while no leader accepts us */
async function join(peers: readonly Peer[], options: FollowOptions): Promise<Joined | undefined> {
  const leader = await leaderOf(peers);
  if (!leader) return undefined;
  const { after } = options;
  try {
    return { leader, observer: await Observer.join(leader.peer, options) };
  } catch (error) {
    if (isLost(error) || (error instanceof Ahead && leader.zxid >= after)) return undefined;
    if (!(error instanceof Gap)) throw error;
  }
  // We join after the leader's last transaction, so that it forgets no more of them while we read its log.
  const { zxid: upTo } = (await leaderOf([leader.peer])) ?? leader;
  try {
    const observer = await Observer.join(leader.peer, { ...options, after: upTo });
    return { leader, observer, missing: { after, upTo } };
  } catch (error) {
    if (isLost(error) || error instanceof Gap || error instanceof Ahead) return undefined;
    throw error;
  }
}

async function* received(
  { leader, observer, missing }: Joined,
  options: FollowOptions,
): AsyncGenerator<readonly Buffer[], void, void> {
  const spool = new Spool(options.spool);
  const close = () => observer.close();
  options.signal.addEventListener("abort", close, { once: true });
  const reading = read(observer, spool, options);
  // The error is thrown below, after everything that came before it has been passed on.
  reading.catch(() => {});
  try {
    if (missing) yield* readMissing(leader.peer.server, missing);
    yield* spool.records();
    await reading;
  } finally {
    options.signal.removeEventListener("abort", close);
    close();
  }
}

/** Reads until the connection ends or the spool is full. */
async function read(observer: Observer, spool: Spool, options: FollowOptions): Promise<void> {
  try {
    for await (const transactions of observer.transactions()) {
      options.onReceived?.(observer.last);
      await spool.append(transactions);
      if (spool.isFull) return;
    }
  } catch (error) {
    // The next leader has what is missing now, in memory or in its log.
    if (!isLost(error) && !(error instanceof Gap)) throw error;
  } finally {
    options.onLost?.();
    spool.end();
  }
}

/** Whether the connection was lost. Bad data that came over it does not count. */
function isLost(error: unknown): boolean {
  return error instanceof HostUnreachable || (error instanceof BrokenFile && error.kind === "truncated");
}
