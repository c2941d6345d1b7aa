/**
 * Reads from each Pegasus table as a client would, to verify that the cluster serves. `ls -d` shows only the stored
 * configuration: after their leases have expired, replica servers stay inactive until their next config sync, while
 * every partition is listed as healthy.
 *
 * The keys do not exist, so a read returns nothing and changes nothing.
 */
import { pairByPosition } from "../../engine/concurrently";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { formatShellFailure } from "./read/answer";
import type { App } from "./read/apps";
import { buildGetQuery, READ_TIMEOUT_SECONDS, type RecordRead } from "./read/get";
import { queryShell } from "./shell";
import type { ShellLocation } from "./shell-location";

export interface TableRead extends RecordRead {
  readonly id: number;
}

export interface FailedRead extends TableRead {
  readonly error: string;
}

/**
 * The key at index `i` belongs to partition `i` of a table with 16 partitions. Pegasus takes a key's CRC-64 modulo the
 * partition count, which is a power of two, so consecutive keys also belong to different partitions of any other table.
 */
const KEYS = [6, 9, 4, 12, 1, 17, 3, 15, 8, 7, 13, 5, 16, 0, 14, 2].map((n) => `pulumi-zookeeper-${n}`);

/** Limits the time of one run of the shell if every read times out. */
const MAX_READS_PER_QUERY = 50;
/** Allows for the shell to start and exit. */
const SHELL_MARGIN_SECONDS = 30;

/**
 * Chooses one read from each available table. Replica servers become active one by one, so if there are few tables,
 * further partitions are read too.
 */
export function chooseTableReads(apps: readonly App[]): TableRead[] {
  const tables = apps.filter(({ status }) => status === "AVAILABLE");
  const perTable = Math.max(1, Math.floor(MAX_READS_PER_QUERY / tables.length));
  return tables.flatMap(({ id, name, partitions }) => {
    // Each table begins with another key.
    const first = id % KEYS.length;
    const keys = [...KEYS.slice(first), ...KEYS.slice(0, first)].slice(0, Math.min(perTable, partitions));
    return keys.map((key) => ({ id, table: name, key }));
  });
}

/** Returns the reads that have failed. */
export async function runTableReads(
  runtime: RuntimeContext,
  shell: ShellLocation,
  reads: readonly TableRead[],
): Promise<FailedRead[]> {
  const failed: FailedRead[] = [];
  for (let start = 0; start < reads.length; start += MAX_READS_PER_QUERY) {
    const batch = reads.slice(start, start + MAX_READS_PER_QUERY);
    const timeoutSeconds = batch.length * READ_TIMEOUT_SECONDS + SHELL_MARGIN_SECONDS;
    const answer = await queryShell(runtime, shell, { ...buildGetQuery(batch), timeoutSeconds });
    const errors = answer.ok ? answer.value : batch.map(() => formatShellFailure(answer.failure));
    for (const [read, error] of pairByPosition(batch, errors)) {
      if (error !== undefined) failed.push({ ...read, error });
    }
  }
  return failed;
}

/** Returns one finding for each table, such as `table t1 (3) cannot be read: timeout`. */
export function describeFailedReads(failed: readonly FailedRead[]): string[] {
  const byTable = new Map(failed.map((read) => [read.id, read]));
  return [...byTable.values()].map(
    ({ id, table, error }) => `table ${table} (${id}) cannot be read: ${error}`,
  );
}
