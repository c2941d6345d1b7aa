/**
 * The ledger of a load run: one line for each write that a server acknowledged, with the time of the acknowledgement.
 *
 * A write whose connection was lost has an unknown outcome, so it is not recorded as acknowledged and is never retried
 * under the same name. Every acknowledged write must exist after a migration; other writes may or may not. SELECTs and
 * failed statements are recorded too, for the statistics.
 */
import { appendFileSync, closeSync, fstatSync, openSync, readSync } from "node:fs";

/** An acknowledged insert: one block with the row ids `from` to `to`, sent to one replica. */
export interface InsertEntry {
  readonly kind: "insert";
  readonly at: number;
  readonly replica: string;
  readonly table: string;
  readonly writer: string;
  readonly from: number;
  readonly to: number;
  /** Latency of the insert. */
  readonly ms: number;
}

export type SessionStatementKind = "quorum insert" | "on cluster";

/** A successful statement that is only counted. */
export interface CountedEntry {
  readonly kind: "select" | SessionStatementKind;
  readonly at: number;
  readonly replica: string;
}

/** A statement that ended with an error, or without an answer. */
export interface FailureEntry {
  readonly kind: "failure";
  readonly at: number;
  readonly replica: string;
  readonly of: "insert" | CountedEntry["kind"];
  readonly reason: string;
}

export interface ZnodeEntry {
  readonly kind: "znode";
  readonly at: number;
  readonly path: string;
  readonly sha256: string;
  readonly bytes: number;
  /** Whether the znode has the open ACL, or a digest ACL that admits only the load generator. */
  readonly acl: "open" | "digest";
  /** The znode's create mode. Verification skips ephemeral znodes, because they vanish with their session. */
  readonly shape: "persistent" | "sequential" | "ephemeral";
}

/** An event that explains a gap in the writes, such as a pause, a repoint or a refused insert. */
export interface NoteEntry {
  readonly kind: "note";
  readonly at: number;
  readonly text: string;
}

export type LedgerEntry = InsertEntry | CountedEntry | FailureEntry | ZnodeEntry | NoteEntry;

/** Returns the replica's name for an insert, `znodes` for a znode write, and undefined for all other entries. */
export function getWriterName(entry: LedgerEntry): string | undefined {
  if (entry.kind === "insert") return entry.replica;
  return entry.kind === "znode" ? "znodes" : undefined;
}

/** Statistics of the statements that the load sent to ClickHouse. */
export interface StatementStats {
  readonly inserts: StatementCounts;
  readonly selects: StatementCounts;
  readonly quorumInserts: StatementCounts;
  readonly onCluster: StatementCounts;
  /** Latency of the slowest acknowledged insert, or 0 if no insert was acknowledged. */
  readonly slowestInsertMs: number;
  /** One line for each statement that failed. */
  readonly failures: readonly string[];
}

export interface StatementCounts {
  readonly sent: number;
  readonly failed: number;
}

export function computeStatementStats(entries: readonly LedgerEntry[]): StatementStats {
  const failures = entries.filter((entry) => entry.kind === "failure");
  const countByKind = (kind: FailureEntry["of"]): StatementCounts => {
    const failed = failures.filter(({ of }) => of === kind).length;
    return { sent: failed + entries.filter((entry) => entry.kind === kind).length, failed };
  };
  return {
    inserts: countByKind("insert"),
    selects: countByKind("select"),
    quorumInserts: countByKind("quorum insert"),
    onCluster: countByKind("on cluster"),
    slowestInsertMs: entries.reduce(
      (most, entry) => Math.max(most, entry.kind === "insert" ? entry.ms : 0),
      0,
    ),
    failures: failures.map(({ replica, of, reason }) => `${replica}: ${of}: ${reason}`),
  };
}

export class Ledger {
  constructor(private readonly file: string) {
    appendFileSync(file, "");
  }

  add(entry: LedgerEntry): void {
    appendFileSync(this.file, `${JSON.stringify(entry)}\n`);
  }

  note(text: string): void {
    this.add({ kind: "note", at: Date.now(), text });
  }
}

/** Reads a growing ledger file incrementally. */
export class LedgerReader {
  private readonly known: LedgerEntry[] = [];
  private offset = 0;

  constructor(private readonly file: string) {}

  /** All entries so far. A line that is only half written is left for the next call. */
  entries(): readonly LedgerEntry[] {
    const added = readFromOffset(this.file, this.offset);
    const lines = added.subarray(0, added.lastIndexOf("\n") + 1);
    this.offset += lines.length;
    for (const line of lines.toString().split("\n").filter(Boolean))
      this.known.push(JSON.parse(line) as LedgerEntry);
    return [...this.known];
  }
}

function readFromOffset(file: string, offset: number): Buffer {
  const opened = openSync(file, "r");
  try {
    const added = Buffer.alloc(fstatSync(opened).size - offset);
    return added.subarray(0, readSync(opened, added, 0, added.length, offset));
  } finally {
    closeSync(opened);
  }
}

/** A span without acknowledged writes. */
export interface Pause {
  /** The writer that paused: a ClickHouse replica's name, or `znodes` for the znode writer. */
  readonly who: string;
  readonly from: number;
  readonly to: number;
  readonly ms: number;
}

/** The longest pause of each replica and of the raw znodes, longest first: the write pause as the writers saw it. */
export function findLongestPauses(entries: readonly LedgerEntry[]): Pause[] {
  const acknowledged = new Map<string, number[]>();
  for (const entry of entries) {
    const who = getWriterName(entry);
    if (who === undefined) continue;
    acknowledged.getOrInsert(who, []).push(entry.at);
  }
  return [...acknowledged].map(([who, times]) => findLongestPause(who, times)).sort((a, b) => b.ms - a.ms);
}

/**
 * Finds the longest gap between two of one writer's acknowledgements.
 * @param times the timestamps of the acknowledged writes, in any order
 */
export function findLongestPause(who: string, times: readonly number[]): Pause {
  const sorted = [...times].sort((a, b) => a - b);
  let pause: Pause = { who, from: sorted[0] ?? 0, to: sorted[0] ?? 0, ms: 0 };
  for (let index = 1; index < sorted.length; index++) {
    const [from = 0, to = 0] = sorted.slice(index - 1, index + 1);
    if (to - from > pause.ms) pause = { who, from, to, ms: to - from };
  }
  return pause;
}
