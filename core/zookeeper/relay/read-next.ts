/**
 * Reads an ensemble's next transactions for a caller that knows up to which zxid it needs them. It repeats the three steps of
 * `ensemble-log-reader.ts` until some server's log yields a transaction, and so outlasts an election or an unreachable host.
 */
import { setTimeout as pause } from "node:timers/promises";
import { Refusal } from "../../engine/errors";
import { Deadline } from "../../host/deadline";
import { getEpoch } from "../protocol/files/zxid-order";
import type { EnsembleLogReader } from "./ensemble-log-reader";
import type { LogSource } from "./log-source-chooser";
import { LEADER_SILENCE_TIMEOUT_MS, leaderSilentProblem } from "./peers";

const RETRY_DELAY_MS = 25;

/**
 * Returns the next transactions, or none once `upTo` has been reached.
 * @param upTo a zxid that the ensemble has committed
 * @throws Refusal if no server has the next transaction, or if the ensemble has no leader for a minute
 */
export async function readNextTxns(
  logs: EnsembleLogReader,
  upTo: bigint,
  signal: AbortSignal,
): Promise<Buffer[]> {
  const deadline = new Deadline(LEADER_SILENCE_TIMEOUT_MS);
  for (let attempt = 1; !logs.hasReached(upTo); attempt++) {
    signal.throwIfAborted();
    if (deadline.remaining() === 0) throw new Refusal([leaderSilentProblem(logs.servers)]);

    // Only the first attempt may stay with the current server. In a later attempt, that server may be the one that has just failed.
    const currentSource = attempt === 1 ? reuseCurrentSource(logs, upTo) : undefined;
    const source = currentSource ?? (await findSource(logs, upTo));
    const batch = source && (await logs.readBatch(source, signal));
    if (batch?.kind === "transactions") {
      // The reader has moved on, so a log that lacked these transactions may have the next ones.
      logs.forgetGaps();
      return batch.transactions;
    }
    if (!logs.hasReached(upTo)) await pause(RETRY_DELAY_MS);
  }
  return [];
}

/**
 * Keeps reading from the same server if `upTo` is in the epoch that is being read. Within an epoch, every log is a
 * prefix of the leader's, so there is no need to ask who leads. That saves round trips while writes are paused.
 */
function reuseCurrentSource({ currentServer, last }: EnsembleLogReader, upTo: bigint): LogSource | undefined {
  if (!currentServer || getEpoch(last) !== getEpoch(upTo)) return undefined;
  return { server: currentServer, zxid: upTo };
}

/** @returns undefined while the ensemble has no leader */
async function findSource(logs: EnsembleLogReader, upTo: bigint): Promise<LogSource | undefined> {
  const poll = await logs.pollServers();
  if (!poll) return undefined;
  const { server, zxid } = logs.chooseSource(poll);
  return { server, zxid: zxid < upTo ? zxid : upTo };
}
