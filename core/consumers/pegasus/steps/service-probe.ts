/**
 * Finds out when the clients of a repointed Pegasus cluster are served again, for `wait-until-verified.ts`. That is when
 * every partition has enough replicas for a write, and Pegasus's shell can read from the tables.
 *
 * A table may deny reads to the shell's user, so the meaning of a failed read depends on the table's past:
 *
 * | before the move, the table was       | now                                               |
 * | ------------------------------------ | ------------------------------------------------- |
 * | `readable`                           | a failed read is an outage                        |
 * | `unreadable`                         | it is not read, and gets a warning                |
 * | `untested`, for example if it is new | it is read, but a failed read only gets a warning |
 */
import { formatTruncatedList } from "../../../engine/errors";
import type { ClusterState } from "../facts";
import type { App } from "../read/apps";
import { isWritable } from "../read/findings";
import type { ClusterRecord } from "../record";
import {
  chooseTableReads,
  describeFailedReads,
  runTableReads,
  type FailedRead,
  type TableRead,
} from "../table-reads";
import { getShellLocation, type Context } from "./context";

const MAX_TABLES_SHOWN = 10;

interface ServiceSummary {
  /** When service resumed or, if some read never succeeded, the current time. */
  readonly writableAt: string;
  readonly sawOutage: boolean;
  readonly warnings: readonly string[];
}

export class ServiceProbe {
  /** Since when the cluster has been serving; undefined while it is not. */
  private servingSince: string | undefined;
  private sawOutage = false;
  /** The failures in the last round of reads. */
  private failedReads: readonly FailedRead[] = [];

  /** @param record the cluster before the move */
  constructor(
    private readonly context: Context,
    private readonly record: ClusterRecord | undefined,
  ) {}

  /** Call this with each state that the leader reports. */
  async probe({ apps: tables }: ClusterState): Promise<void> {
    if (!isWritable(tables)) {
      this.servingSince = undefined;
      this.sawOutage = true;
      return;
    }
    const isAlreadyServing = this.servingSince !== undefined;
    if (isAlreadyServing) return;

    const reads = this.selectReads(tables);
    this.failedReads = await runTableReads(this.context.runtime, getShellLocation(this.context), reads);
    if (!this.hasFailedReads()) this.servingSince = new Date().toISOString();
    if (this.hasLostReadableTable()) this.sawOutage = true;
  }

  hasFailedReads(): boolean {
    return this.failedReads.length > 0;
  }

  hasLostReadableTable(): boolean {
    return this.failedReads.some(({ id }) => this.classifyPast(id) === "readable");
  }

  /** Returns an empty string if no read has failed. */
  describeFailures(): string {
    return describeFailedReads(this.failedReads).join("; ");
  }

  summarize({ apps: tables }: ClusterState): ServiceSummary {
    const writableAt = this.servingSince ?? new Date().toISOString();
    return { writableAt, sawOutage: this.sawOutage, warnings: this.warnOfUnreadTables(tables) };
  }

  /** After a round with failures, only the failed reads are repeated. */
  private selectReads(tables: readonly App[]): TableRead[] {
    const reads = chooseTableReads(tables).filter(({ id }) => this.classifyPast(id) !== "unreadable");
    if (!this.hasFailedReads()) return reads;
    return reads.filter(({ id, key }) =>
      this.failedReads.some((failed) => failed.id === id && failed.key === key),
    );
  }

  private warnOfUnreadTables(tables: readonly App[]): string[] {
    const failedIds = new Set(this.failedReads.map(({ id }) => id));
    const names = tables
      .filter(({ status }) => status === "AVAILABLE")
      .filter(({ id }) => failedIds.has(id) || this.classifyPast(id) === "unreadable")
      .map(({ name }) => name);
    if (names.length === 0) return [];
    return [
      `Pegasus's shell cannot read from ${formatTruncatedList(names, MAX_TABLES_SHOWN)}, and is not known to have been able to before. ` +
        "Check with a client that these tables are served.",
    ];
  }

  private classifyPast(tableId: number): "readable" | "unreadable" | "untested" {
    const { record } = this;
    if (record?.readable === undefined) return "untested";
    if (record.readable.includes(tableId)) return "readable";
    const existedBefore = record.apps.some(({ id }) => id === tableId);
    return existedBefore ? "unreadable" : "untested";
  }
}
