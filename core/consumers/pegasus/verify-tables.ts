/**
 * Compares the tables of a repointed Pegasus cluster with those that it had before the move, for `verify.ts`. Pegasus
 * calls a table an `app`, and keeps listing it with the status DROPPED after it has been dropped. Pure.
 */
import type { App, TableLayout } from "./read/apps";
import { findChangedApps } from "./read/findings";
import type { ClusterRecord } from "./record";
import type { TableSettings } from "./table-settings";

/** What, besides the record, determines which tables the cluster should have. */
export interface TableExpectations {
  /** Whether the metadata was rebuilt from the replica servers (`method: recover`), rather than copied. */
  readonly isRecovery: boolean;
  /** The consumer's argument. After a recovery, it lets dropped tables reappear. */
  readonly allowIncompleteMetadata: boolean;
  /** Whether a meta server was started after the cluster was recorded, for example by a reboot. */
  readonly hasMetaRunSinceRecord: boolean;
  /** The tables as that meta server left them, if they were recorded again. */
  readonly tablesRecordedAgain?: readonly TableLayout[];
}

interface TableBaseline {
  /** The tables before the move, including dropped tables. */
  readonly tables: readonly TableLayout[];
  /** Whether the cluster may also have tables that are not among them. */
  readonly allowsNew: boolean;
  /** Whether a dropped table may be live again. */
  readonly allowsResurrected: boolean;
}

/** @param savedSettings undefined if no current settings were saved */
export function buildTableBaseline(
  record: ClusterRecord,
  savedSettings: readonly TableSettings[] | undefined,
  expectations: TableExpectations,
): TableBaseline {
  const {
    isRecovery,
    allowIncompleteMetadata,
    hasMetaRunSinceRecord,
    tablesRecordedAgain = [],
  } = expectations;
  // Expect the tables of both records. Pegasus keeps even a dropped table's znode, so a table missing from the second
  // record was lost.
  const tablesById = new Map([...record.apps, ...tablesRecordedAgain].map((table) => [table.id, table]));
  // Prefer the names in the saved settings, which are newer than the record and are what a recovery restores.
  const savedNames = new Map(savedSettings?.map(({ id, name }) => [id, name]));
  const tables = [...tablesById.values()].map((table) => ({
    ...table,
    name: savedNames.get(table.id) ?? table.name,
  }));
  // A record is marked `older` if the move could not ask the cluster, and had to use an earlier record.
  const mayRecordLackTables = record.older === true || hasMetaRunSinceRecord;
  return { tables, allowsNew: mayRecordLackTables, allowsResurrected: isRecovery && allowIncompleteMetadata };
}

interface TableComparison {
  /** A finding for each table that differs from the baseline. */
  readonly changes: readonly string[];
  /** Whether there are changes, and waiting will not remove them. */
  readonly areChangesPermanent: boolean;
}

export function compareTables(baseline: TableBaseline, currentTables: readonly App[]): TableComparison {
  const comparedTables = omitAllowedTables(currentTables, baseline);
  const changes = findChangedApps(baseline.tables, comparedTables);
  // A freshly started meta server briefly lists the tables as CREATING or DROPPING while it loads them (Pegasus:
  // `server_state::sync_apps_from_remote_storage`).
  const areAllLoaded = comparedTables.every(({ status }) => status === "AVAILABLE" || status === "DROPPED");
  return { changes, areChangesPermanent: areAllLoaded && changes.length > 0 };
}

/** Leaves out the tables that are allowed to have appeared. */
function omitAllowedTables(currentTables: readonly App[], baseline: TableBaseline): App[] {
  const recordedStatusById = new Map(baseline.tables.map(({ id, status }) => [id, status]));
  return currentTables.filter(({ id }) => {
    if (!recordedStatusById.has(id)) return !baseline.allowsNew;
    if (recordedStatusById.get(id) === "DROPPED") return !baseline.allowsResurrected;
    return true;
  });
}

/** Describes each live table of the record that is no longer listed, not even as dropped. Such a table was lost. */
export function findVanishedTables(recordedTables: readonly App[], currentTables: readonly App[]): string[] {
  const currentIds = new Set(currentTables.map(({ id }) => id));
  return recordedTables
    .filter(({ id, status }) => status === "AVAILABLE" && !currentIds.has(id))
    .map(({ id, name }) => `table ${name} (${id}) is gone`);
}
