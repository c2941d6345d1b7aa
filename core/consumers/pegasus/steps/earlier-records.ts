/**
 * Reuses an earlier record of a Pegasus cluster (`../record.ts`), for the step in `record-cluster.ts`, if no meta server
 * ("meta") leads that could be asked for a new one. Both functions return undefined if there is no record to reuse.
 */
import { isSameHostsList } from "../hosts-list";
import type { ClusterRecord } from "../record";
import type { Context } from "./context";
import { markSavedSettingsOutdated } from "./record-settings";

/** The records that exist before the step runs. They come from two places, the plan and a file on a meta's host. */
export interface EarlierRecords {
  /**
   * The last record in the journal when the step was planned. If a recovery begins while no meta runs, it is instead made
   * from the user's arguments, and marked `isDeclared`.
   */
  readonly atPlanning?: ClusterRecord;
  /** The same as `atPlanning`, but only if an earlier move has stopped the metas, and its repointing has not finished. */
  readonly ofUnfinishedMove?: ClusterRecord;
  /** The record in the file, which is replaced whenever a leader is asked for a new record. */
  readonly inFile?: ClusterRecord;
  /** The same as `inFile`, but only if an interrupted attempt of this very run has written the file. */
  readonly ofThisRun?: ClusterRecord;
}

export async function reuseWhileMetasDown(
  context: Context,
  earlier: EarlierRecords,
): Promise<ClusterRecord | undefined> {
  const record = chooseWhileMetasDown(earlier);
  return record && reuseRecord(context, record, earlier);
}

function chooseWhileMetasDown({ atPlanning, inFile, ofThisRun }: EarlierRecords): ClusterRecord | undefined {
  // This run's own record is the newest of all.
  if (ofThisRun) return ofThisRun;
  // The user has declared the replica servers for this move, so the file of another run must not override them.
  if (atPlanning?.isDeclared) return atPlanning;
  // The file is written before the journal, so it has the newer record if a run was killed in between.
  return inFile ?? atPlanning;
}

/** For metas that run but have no leader. The file counts only if this run has written it. */
export async function reuseWithoutLeader(
  context: Context,
  earlier: EarlierRecords,
): Promise<ClusterRecord | undefined> {
  const record = earlier.ofThisRun ?? earlier.atPlanning;
  return record && reuseRecord(context, record, earlier);
}

/** Adapts the chosen record to this move. */
async function reuseRecord(
  context: Context,
  record: ClusterRecord,
  { ofThisRun, ofUnfinishedMove }: EarlierRecords,
): Promise<ClusterRecord> {
  // The tables' settings were saved together with the record, so they are current only if this run has made it.
  if (!ofThisRun) await markSavedSettingsOutdated(context, ofUnfinishedMove);

  // If the record was made on the other ensemble, the metas have run on `from` since, and may have created tables.
  const wasMadeOnFrom = isSameHostsList(record.hostsList, context.from.connectString);
  const mayLackNewTables = record.older === true || !wasMadeOnFrom;
  return {
    ...record,
    recovers: context.consumer.method === "recover",
    // The clients' pause is reported from this time. After an unfinished move, it has lasted since that move's stop.
    stoppedAt: ofUnfinishedMove?.stoppedAt,
    // This tells the verification to accept tables that the record lacks.
    older: mayLackNewTables,
  };
}
