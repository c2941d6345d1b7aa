/**
 * Completes the facts about a Pegasus cluster for `observe.ts`, once the leading meta server ("meta") has answered or
 * has failed to. It finds out how long the replica servers keep serving without a meta. With `method: recover`, which
 * rebuilds the metadata from the replica servers, it also reads the metadata on the *origin* (the ensemble that the metas
 * leave), to learn what would be lost.
 */
import { readLockPath } from "./config";
import type { ClusterState, FactsFromLeader, FactsWithoutLeader } from "./facts";
import type { JournalFacts } from "./history";
import { findResurrectedTables, observeMetadata, type Metadata } from "./metadata";
import { observeLeaseWindow, readLeaseWindowFromConfig, toSurveyedFacts, type Survey } from "./survey";
import { observeSettings } from "./table-settings";
import { isDropped } from "./table-znodes";
import { findAnyConfig } from "./znodes";

export async function observeWithLeader(survey: Survey, cluster: ClusterState): Promise<FactsFromLeader> {
  const { runtime, shell, journal } = survey;
  const leaseWindow = await observeLeaseWindow(survey, cluster.nodes);
  // The tables' settings ("envs") are not needed yet. They are queried so that a failure shows before the metas stop.
  const settings = await observeSettings(runtime, shell, cluster.apps);
  const metadata = await readOriginMetadata(survey, cluster.info.zookeeperRoot);
  const listedTables = cluster.apps.map((app) => ({ ...app, isDropped: isDropped(app) }));
  return {
    obtainedFrom: "leader",
    ...toSurveyedFacts(survey),
    cluster,
    leaseWindow,
    whyEnvsUnread: settings.ok ? undefined : settings.reason,
    originHasNewest: hasOriginNewestMetadata(journal, metadata),
    hasIntactTables: metadata !== undefined && hasEveryLiveTable(metadata, cluster),
    lostMetadata: listLostMetadata(metadata),
    lostTableDeletions: findResurrectedTables(listedTables),
  };
}

export async function observeWithoutLeader(
  survey: Survey,
  silence: Pick<FactsWithoutLeader, "whyNoCluster" | "areMetasDown">,
): Promise<FactsWithoutLeader> {
  const { journal } = survey;
  const leaseWindow = readLeaseWindowFromConfig(survey);
  const metadata = await readOriginMetadata(survey, journal.record?.root);
  return {
    obtainedFrom: "no leader",
    ...toSurveyedFacts(survey),
    ...silence,
    leaseWindow,
    originHasNewest: hasOriginNewestMetadata(journal, metadata),
    lostMetadata: listLostMetadata(metadata),
    lostTableDeletions: findResurrectedTables(metadata?.tables ?? []),
  };
}

/**
 * @param reportedRoot the znode of the metadata as Pegasus has reported it, now or in an earlier move
 * @returns undefined unless a recovery is planned, and the old metadata can be located, trusted and read
 */
async function readOriginMetadata(
  { consumer, journal, metas }: Survey,
  reportedRoot: string | undefined,
): Promise<Metadata | undefined> {
  // Only a recovery can lose parts of the metadata. For a copy the read is skipped, because clients may be waiting.
  if (consumer.method !== "recover" || journal.record?.isDamaged) return undefined;
  const config = findAnyConfig({ metas });
  const root = consumer.clusterRoot ?? reportedRoot;
  if (root === undefined || !config) return undefined;
  return observeMetadata(journal.from, { root, lock: readLockPath(config, root) });
}

/** If the journal cannot tell, the origin has the newest metadata unless it was seen to have no tables. */
function hasOriginNewestMetadata({ newest }: JournalFacts, metadata: Metadata | undefined): boolean {
  if (newest !== "unknown") return newest === "origin";
  return metadata?.holdsTables ?? true;
}

function hasEveryLiveTable(metadata: Metadata, { apps }: ClusterState): boolean {
  const storedIds = new Set(metadata.tables.map(({ id }) => id));
  return apps.every((app) => isDropped(app) || storedIds.has(app.id));
}

/** The losses stay unknown if the root has no tables, because such a root has lost its metadata, or is the wrong root. */
function listLostMetadata(metadata: Metadata | undefined): readonly string[] | undefined {
  return metadata?.holdsTables ? metadata.lost : undefined;
}
