/**
 * The records of a Pegasus cluster (`../record.ts`) that exist before the step in `record-cluster.ts` runs. If no meta
 * server ("meta") leads that could be asked for a new record, the step reuses one of them. They come from two places:
 *
 * - The plan has the last record that was in the journal when the step was planned. If a recovery begins while no meta
 *   runs, the plan instead has a record that was made from the user's arguments, and is marked `isDeclared`.
 * - A file on a meta's host has the last record that a leader was asked for. The file is written before the journal.
 */
import { isSameHostsList } from "../hosts-list";
import type { ClusterRecord } from "../record";
import type { Context } from "./context";

export interface EarlierRecords {
  readonly inPlan?: {
    readonly record: ClusterRecord;
    /** Whether the record's move has stopped the metas, and they have not been repointed since. */
    readonly isOfUnfinishedMove: boolean;
  };
  readonly inFile?: {
    readonly record: ClusterRecord;
    /** Whether this very run has written the file, and has then been interrupted and begun again. */
    readonly isOfThisRun: boolean;
  };
}

export function findRecordOfThisRun({ inFile }: EarlierRecords): ClusterRecord | undefined {
  return inFile?.isOfThisRun ? inFile.record : undefined;
}

export function findRecordOfUnfinishedMove({ inPlan }: EarlierRecords): ClusterRecord | undefined {
  return inPlan?.isOfUnfinishedMove ? inPlan.record : undefined;
}

/** @returns undefined if there is no record to reuse */
export function chooseRecordToReuse(
  { inPlan, inFile }: EarlierRecords,
  metas: "all stopped" | "running without a leader",
): ClusterRecord | undefined {
  // This run's own record is the newest of all.
  if (inFile?.isOfThisRun) return inFile.record;
  // The user has declared the replica servers for this move, so the file of another run must not override them.
  if (inPlan?.record.isDeclared) return inPlan.record;
  // Metas that are all stopped may have been stopped by the run that wrote the file, and the journal may lack that run's
  // record. While a meta runs, nothing suggests that the file has the cluster's last state.
  if (inFile && metas === "all stopped") return inFile.record;
  return inPlan?.record;
}

/** Returns the chosen record with the fields that depend on the present move. Pure. */
export function adaptRecordToMove(
  record: ClusterRecord,
  earlierRecords: EarlierRecords,
  { consumer, from }: Context,
): ClusterRecord {
  // If the record was made on the other ensemble, the metas have run on `from` since, and may have created tables.
  const wasMadeOnFrom = isSameHostsList(record.hostsList, from.connectString);
  const mayLackNewTables = record.older === true || !wasMadeOnFrom;
  // If an unfinished move has stopped the metas, the clients' pause has lasted since then, whichever record is reused.
  const pausedSince = findRecordOfUnfinishedMove(earlierRecords)?.stoppedAt;
  return {
    ...record,
    recovers: consumer.method === "recover",
    stoppedAt: pausedSince,
    // This tells the verification to accept tables that the record lacks.
    older: mayLackNewTables,
  };
}
