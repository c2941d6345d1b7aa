/**
 * Checks that the logs after a snapshot form an unbroken sequence of transactions, and reports every break.
 *
 * The chain starts with the last log whose name is not above the snapshot's zxid + 1, because the log rolls before the
 * snapshot is taken, and not always exactly at its zxid. Breaks among transactions that the snapshot already holds do
 * not matter. A torn or empty log is normal only at the very end, after a power cut. In the middle of the chain, such a
 * log is accepted only if the next log continues with exactly the next zxid, because then nothing can be missing.
 */
import type { Problem } from "../../../engine/errors";
import { formatZxid, parseFileZxid } from "./file-name";
import type { LogVerdict } from "./log";
import { findSequenceBreaks } from "./sequence-breaks";
import { classifyZxidOrder, findZxidGap, getZxidCounter } from "./zxid-order";

export interface LogFacts {
  readonly name: string;
  readonly verdict: LogVerdict;
}

export interface ChainedLog {
  readonly name: string;
  readonly usedBytes: number;
}

export interface LogChain {
  readonly logs: readonly ChainedLog[];
  /** The last transaction covered by the snapshot and the logs together. */
  readonly lastZxid: bigint;
  readonly epochEnds: readonly bigint[];
  readonly notes: readonly string[];
  readonly problems: readonly Problem[];
}

interface ChainStart {
  readonly name: string;
  readonly zxid: bigint;
  /** The zxids of all of the server's snapshots. Even an unusable snapshot can show that the logs miss the end of an epoch. */
  readonly snapshotZxids: readonly bigint[];
}

const FIX =
  "A copy of these files would lose writes, and so would a restart on them. If the other servers form a quorum, stop ZooKeeper on this host, " +
  "move its snapshots and logs aside, and start it, so that it copies the data from them. Then run the same command again.";

/**
 * Selects the logs that follow the snapshot `start`, and reports every break in their sequence of zxids.
 * @param logs sorted by zxid
 */
export function buildLogChain(where: string, start: ChainStart, logs: readonly LogFacts[]): LogChain {
  const from = logs.findLastIndex((log) => parseFileZxid(log.name) <= start.zxid + 1n);
  const chain = new LogChainBuilder(where, start);
  const wanted = logs.slice(Math.max(0, from));
  for (const log of wanted) chain.add(log);
  return chain.end(from >= 0);
}

class LogChainBuilder {
  private readonly logs: ChainedLog[] = [];
  private readonly notes: string[] = [];
  private readonly problems: Problem[] = [];
  private readonly epochEnds: bigint[] = [];
  /** The last zxid that is covered so far. */
  private reached: bigint;
  private reachedIn: string;
  /** The highest zxid in any log of the chain. */
  private logged = -1n;
  /** The name of a preceding torn or empty log, after which the next transaction must have exactly the next zxid. */
  private doubtful: string | undefined;

  constructor(
    private readonly where: string,
    private readonly start: ChainStart,
  ) {
    this.reached = start.zxid;
    this.reachedIn = start.name;
  }

  add({ name, verdict }: LogFacts): void {
    const { firstZxid, lastZxid, end } = verdict;
    if (end.kind === "corrupt") {
      this.recordChainBreak(name, end.broken.text, "a log without damage");
      return;
    }
    if (firstZxid === undefined || lastZxid === undefined) {
      this.notes.push(`left out ${name}: it holds no transaction`);
      this.doubtful ??= name;
      return;
    }
    if (firstZxid !== parseFileZxid(name)) {
      this.recordChainBreak(name, `${formatZxid(firstZxid)} as its first transaction`, "the one in its name");
      return;
    }
    this.checkContinuity(name, firstZxid, lastZxid);
    for (const step of findSequenceBreaks(verdict)) {
      const harmless = (step.after > step.found ? step.after : step.found) <= this.start.zxid + 1n;
      if (harmless) continue;
      const found = `${formatZxid(step.found)} directly after ${formatZxid(step.after)} at byte ${step.offset}`;
      this.recordChainBreak(name, found, "zxids without a gap");
    }
    for (const { kind, after, found } of verdict.steps)
      if (kind === "new-epoch") this.checkEpochEnd(name, after, found);
    this.logs.push({ name, usedBytes: verdict.usedBytes });
    if (lastZxid > this.logged) this.logged = lastZxid;
    if (lastZxid > this.reached) {
      this.reached = lastZxid;
      this.reachedIn = name;
    }
    if (end.kind === "torn") this.doubtful = name;
  }

  end(hasEarlierLog: boolean): LogChain {
    const { logs, notes, problems, epochEnds, reached, start } = this;
    if (hasEarlierLog && logs.length > 0 && this.logged < start.zxid && getZxidCounter(start.zxid) !== 0n) {
      this.recordChainBreak(
        start.name,
        `logs that end at ${formatZxid(this.logged)}, before the snapshot`,
        "a log that holds its zxid",
      );
    }
    return { logs, notes, problems, epochEnds, lastZxid: reached };
  }

  /** Checks that a log which starts at `first` continues what is covered so far. */
  private checkContinuity(name: string, first: bigint, last: bigint): void {
    const doubtful = this.doubtful;
    this.doubtful = undefined;
    if (this.logs.length === 0 && first <= this.start.zxid) return;
    if (last <= this.start.zxid) return;
    const kind = classifyZxidOrder(this.reached, first);
    if (kind === "next") return;
    if (kind === "new-epoch" && doubtful === undefined) {
      this.checkEpochEnd(name, this.reached, first);
      this.epochEnds.push(this.reached);
      return;
    }
    const found = `${formatZxid(first)} as the next transaction after ${formatZxid(this.reached)} in ${this.reachedIn}`;
    const why = doubtful === undefined ? "" : `; ${doubtful} between them is torn or empty`;
    this.recordChainBreak(name, found + why, formatZxid(this.reached + 1n));
  }

  private checkEpochEnd(name: string, last: bigint, next: bigint): void {
    const snapshotZxids = this.start.snapshotZxids.filter((zxid) => zxid > this.start.zxid);
    const gap = findZxidGap(last, next, { snapshotZxids });
    if (gap) this.recordChainBreak(name, gap, `the transactions after ${formatZxid(last)}`);
  }

  private recordChainBreak(name: string, found: string, expected: string): void {
    this.problems.push({
      code: "log-chain-broken",
      where: `${this.where}/${name}`,
      found,
      expected,
      fix: FIX,
    });
  }
}
