/**
 * Reads from the journal where earlier moves have left a Pegasus cluster and its meta servers ("metas"). Pure.
 *
 * A move normally *fences* the cluster: it records the tables and replica servers (`record.ts`), and then stops all
 * metas until they are repointed. An *unfenced* move has left the metas running instead, either because it forwards
 * their connections, or because the cluster was not declared yet.
 */
import type { Route } from "../../engine/route";
import { listSteps } from "../../engine/step";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import {
  getFencingMoveId,
  type ConsumerContext,
  type ConsumerHistory,
  type ConsumerPlacement,
} from "../driver";
import type { PegasusArgs } from "./args";
import type { ClusterRecord } from "./record";
import { getRecordStepId, recordCluster } from "./steps/record-cluster";
import { getStopStepId, stopMeta } from "./steps/stop-meta";

export interface JournalFacts {
  /** The *origin*: the ensemble that the metas leave. */
  readonly from: Ensemble;
  /** The ensemble on which a meta last led. It is `unknown` if an interrupted repointing may have changed that. */
  readonly newest: "origin" | "destination" | "unknown";
  /** The id of the move that has stopped the metas, if they have not been repointed since. */
  readonly fencedBy?: string;
  /** The route of the last move, if it was unfenced and the metas have not been repointed since. */
  readonly unfencedMove?: Route;
  readonly record?: ClusterRecord;
}

export function readJournalFacts({ consumer, from, to, past }: ConsumerContext<PegasusArgs>): JournalFacts {
  const unfencedMove = findUnfencedMove(consumer, past);
  // Forwarded metas have worked on the move's destination since its cutover, whatever their files say.
  const placement = unfencedMove?.forwards ? { on: unfencedMove.to } : past.placement;
  return {
    from,
    newest: locateNewestMetadata(placement, to.side),
    record: findLastClusterRecord(consumer, past),
    // Any move without forwarding counts as `fenced`, even a move that did not know this cluster and so stopped no meta.
    fencedBy: unfencedMove ? undefined : getFencingMoveId(past),
    unfencedMove,
  };
}

/** `precedingMove` is the last finished move, unless a repointing has followed it. */
function findUnfencedMove({ name }: PegasusArgs, { precedingMove }: ConsumerHistory): Route | undefined {
  if (precedingMove.kind === "none") return undefined;
  const hasStoppedMetas = listSteps(precedingMove.plan).some(
    ({ kind, params }) => kind === stopMeta.kind && params["consumer"] === name,
  );
  return hasStoppedMetas ? undefined : precedingMove.plan.route;
}

function locateNewestMetadata(
  placement: ConsumerPlacement,
  destination: Route["to"],
): JournalFacts["newest"] {
  const { on: lastUsedSide, perhapsOn: sideOfUnfinishedRepointing } = placement;
  if (lastUsedSide !== destination) return "origin";
  const mayHaveLeftDestination =
    sideOfUnfinishedRepointing !== undefined && sideOfUnfinishedRepointing !== destination;
  return mayHaveLeftDestination ? "unknown" : "destination";
}

/** Returns the last record of the cluster, brought up to date with what the journal knows about the time since. */
export function findLastClusterRecord(
  { name }: PegasusArgs,
  past: ConsumerHistory,
): ClusterRecord | undefined {
  const journalEntry = past.findLastResult(getRecordStepId(name));
  if (!journalEntry) return undefined;
  const record = forgetDamageOnceRepointed(recordCluster.parseResult(journalEntry), past);

  // If the move that made the record was undone, the restarted metas may have created tables since. The field `older`
  // tells the verification to accept such tables.
  const wasUndone = !journalEntry.stands;
  if (wasUndone) return { ...record, older: true };
  return { ...record, stoppedAt: record.stoppedAt ?? findStopTime(name, record.primary, past) };
}

/**
 * `isDamaged` says that neither ensemble has metadata on which a meta may be started. A finished repointing has rebuilt
 * the metadata, so the mark no longer applies. If the metadata is damaged again, the next move finds that out for itself.
 */
function forgetDamageOnceRepointed(record: ClusterRecord, { precedingMove }: ConsumerHistory): ClusterRecord {
  const isRepointed = precedingMove.kind !== "fenced";
  return isRepointed ? { ...record, isDamaged: undefined } : record;
}

/** A record is made before the metas stop, so the time comes from the later step that stopped the primary. */
function findStopTime(consumer: string, primary: string, past: ConsumerHistory): string | undefined {
  const journalEntry = past.findLastResult(getStopStepId(consumer, primary));
  const isStopInEffect = journalEntry?.stands;
  return isStopInEffect ? stopMeta.parseResult(journalEntry).stoppedAt : undefined;
}
