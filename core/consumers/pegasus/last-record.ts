/**
 * Finds the last _record_ of a Pegasus cluster in the journal. A move makes such a record of the tables and replica
 * servers just before it stops the meta servers ("metas"); see `record.ts`. What has happened since may have made the
 * record wrong or incomplete, so it is updated in three ways:
 *
 * 1. If the cluster has been repointed since, its metadata no longer counts as damaged.
 * 2. If the move was undone, the record may lack new tables.
 * 3. Otherwise the record gets the time at which the metas were stopped.
 */
import type { ConsumerHistory } from "../driver";
import type { PegasusArgs } from "./args";
import type { ClusterRecord } from "./record";
import { getRecordStepId, recordCluster } from "./steps/record-cluster";
import { getStopStepId, stopMeta } from "./steps/stop-meta";

export function readUpdatedClusterRecord(
  { name }: PegasusArgs,
  past: ConsumerHistory,
): ClusterRecord | undefined {
  const recordStep = past.findLastResult(getRecordStepId(name));
  if (!recordStep) return undefined;
  let record = recordCluster.parseResult(recordStep);

  // `isDamaged` says that neither ensemble has metadata on which a meta may be started. A finished repointing has rebuilt
  // the metadata. If the metadata is damaged again, the next move finds that out for itself.
  // A move that stops the metas is recorded as "fenced", and remains the `precedingMove` until a repointing has finished.
  const isStillCutOffByMove = past.precedingMove.kind === "fenced";
  if (!isStillCutOffByMove) record = { ...record, isDamaged: undefined };

  // An undo has restarted the metas, which may have created tables since. With `older`, the verification accepts tables
  // that the record lacks.
  const wasUndone = !recordStep.isInEffect;
  if (wasUndone) return { ...record, older: true };

  return { ...record, stoppedAt: record.stoppedAt ?? findStopTime(name, record.primary, past) };
}

/** A record is made before the metas stop, so the time comes from the later step that has stopped the primary. */
function findStopTime(consumer: string, primary: string, past: ConsumerHistory): string | undefined {
  const stopStep = past.findLastResult(getStopStepId(consumer, primary));
  if (!stopStep?.isInEffect) return undefined;
  return stopMeta.parseResult(stopStep).stoppedAt;
}
