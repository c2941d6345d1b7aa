/**
 * Checks that the logs after a snapshot form an unbroken sequence of transactions, and reports every break.
 * `choose-file-set.ts` calls this before a server's files are copied.
 *
 * The chain starts with the last log whose name is not above the snapshot's zxid + 1, because the log rolls before the
 * snapshot is taken, and not always exactly at its zxid. Breaks among transactions that the snapshot already holds do
 * not matter. A log is *torn* if it ends in a partial record. A torn or empty log is normal only at the very end, after
 * a power cut. In the middle of the chain, such a log is accepted only if the next log continues with exactly the next
 * zxid, because then nothing can be missing.
 */
import type { Problem } from "../../../engine/errors";
import { formatZxid, parseFileZxid } from "./file-name";
import type { LogVerdict } from "./log";
import { findSequenceBreaks } from "./sequence-breaks";
import { findProvenGap } from "./zxid-gaps";
import { classifyZxidOrder, getZxidCounter } from "./zxid-order";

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
  /** The zxids after which the next log begins a new epoch. */
  readonly epochEnds: readonly bigint[];
  readonly notes: readonly string[];
  readonly problems: readonly Problem[];
}

/** The snapshot on which the logs are replayed. */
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
  const firstLogIndex = logs.findLastIndex((log) => parseFileZxid(log.name) <= start.zxid + 1n);
  const hasEarlierLog = firstLogIndex >= 0;
  const chain = new LogChainBuilder(where, start);
  for (const log of hasEarlierLog ? logs.slice(firstLogIndex) : logs) chain.add(log);
  if (hasEarlierLog) chain.checkLogsReachSnapshot();
  return chain.result();
}

class LogChainBuilder {
  private readonly logs: ChainedLog[] = [];
  private readonly notes: string[] = [];
  private readonly problems: Problem[] = [];
  private readonly epochEnds: bigint[] = [];
  /** The last zxid that the snapshot and the logs cover so far, and the name of the file that holds it. */
  private coveredZxid: bigint;
  private coveringFile: string;
  /** The highest zxid in any log of the chain. */
  private highestLoggedZxid = -1n;
  /** The name of a preceding torn or empty log, after which the next transaction must have exactly the next zxid. */
  private incompleteLog: string | undefined;

  constructor(
    private readonly where: string,
    private readonly start: ChainStart,
  ) {
    this.coveredZxid = start.zxid;
    this.coveringFile = start.name;
  }

  add({ name, verdict }: LogFacts): void {
    const { firstZxid, lastZxid, end } = verdict;
    if (end.kind === "corrupt") {
      this.recordChainBreak(name, end.broken.text, "a log without damage");
      return;
    }
    if (firstZxid === undefined || lastZxid === undefined) {
      this.notes.push(`left out ${name}: it holds no transaction`);
      this.incompleteLog ??= name;
      return;
    }
    if (firstZxid !== parseFileZxid(name)) {
      this.recordChainBreak(name, `${formatZxid(firstZxid)} as its first transaction`, "the one in its name");
      return;
    }
    this.checkContinuity(name, firstZxid, lastZxid);
    this.checkZxidsWithinLog(name, verdict);
    this.logs.push({ name, usedBytes: verdict.usedBytes });
    if (lastZxid > this.highestLoggedZxid) this.highestLoggedZxid = lastZxid;
    if (lastZxid > this.coveredZxid) {
      this.coveredZxid = lastZxid;
      this.coveringFile = name;
    }
    if (end.kind === "torn") this.incompleteLog = name;
  }

  /** Logs that begin before the snapshot must also reach its zxid, unless that is the start of an epoch. */
  checkLogsReachSnapshot(): void {
    const { start } = this;
    if (this.logs.length === 0 || getZxidCounter(start.zxid) === 0n) return;
    if (this.highestLoggedZxid >= start.zxid) return;
    this.recordChainBreak(
      start.name,
      `logs that end at ${formatZxid(this.highestLoggedZxid)}, before the snapshot`,
      "a log that holds its zxid",
    );
  }

  result(): LogChain {
    const { logs, notes, problems, epochEnds } = this;
    return { logs, notes, problems, epochEnds, lastZxid: this.coveredZxid };
  }

  /** Checks each jump of the zxids within one log. */
  private checkZxidsWithinLog(name: string, verdict: LogVerdict): void {
    const firstNeededZxid = this.start.zxid + 1n;
    for (const jump of findSequenceBreaks(verdict)) {
      const isCoveredBySnapshot = jump.from <= firstNeededZxid && jump.to <= firstNeededZxid;
      if (isCoveredBySnapshot) continue;
      const found = `${formatZxid(jump.to)} directly after ${formatZxid(jump.from)} at byte ${jump.offset}`;
      this.recordChainBreak(name, found, "zxids without a gap");
    }
    for (const { kind, from, to } of verdict.jumps)
      if (kind === "new-epoch") this.checkEpochEnd(name, from, to);
  }

  /** Checks that a log which starts at `first` continues what is covered so far. */
  private checkContinuity(name: string, first: bigint, last: bigint): void {
    const incompleteLog = this.incompleteLog;
    this.incompleteLog = undefined;
    const isFirstLogAndOverlapsSnapshot = this.logs.length === 0 && first <= this.start.zxid;
    const isCoveredBySnapshot = last <= this.start.zxid;
    if (isFirstLogAndOverlapsSnapshot || isCoveredBySnapshot) return;
    const kind = classifyZxidOrder(this.coveredZxid, first);
    if (kind === "next") return;
    if (kind === "new-epoch" && incompleteLog === undefined) {
      this.checkEpochEnd(name, this.coveredZxid, first);
      this.epochEnds.push(this.coveredZxid);
      return;
    }
    const found = `${formatZxid(first)} as the next transaction after ${formatZxid(this.coveredZxid)} in ${this.coveringFile}`;
    const why = incompleteLog === undefined ? "" : `; ${incompleteLog} between them is torn or empty`;
    this.recordChainBreak(name, found + why, formatZxid(this.coveredZxid + 1n));
  }

  /** A newer snapshot between `last` and `next` shows that the end of an epoch is missing from the logs. */
  private checkEpochEnd(name: string, last: bigint, next: bigint): void {
    const snapshotZxids = this.start.snapshotZxids.filter((zxid) => zxid > this.start.zxid);
    const gap = findProvenGap(last, next, { snapshotZxids });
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
