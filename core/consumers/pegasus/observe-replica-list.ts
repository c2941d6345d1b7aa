/**
 * Completes the facts about a Pegasus cluster for `observe.ts`, if its metadata is to be rebuilt from the replica servers
 * (`method: recover`) while no meta server ("meta") runs. No leader can list the replica servers then, so the user's
 * argument `replicaServers` takes the place of that answer. The old metadata is presumed to be damaged, and is not read.
 */
import { filterConcurrently } from "../../engine/concurrently";
import type { Host } from "../../host/contract";
import { isAcceptingConnections } from "../../host/dial-with-deadline";
import { joinHostAndPort } from "../../host/host-and-port";
import { readClusterRoot, readLockQueuePath } from "./config";
import type { FactsFromReplicaList } from "./facts";
import type { JournalFacts } from "./history";
import { observeOtherMetas } from "./lock-queue";
import { listAliveEndpoints, type ReplicaServer } from "./read/nodes";
import type { ClusterRecord } from "./record";
import { resolveReplicaServers } from "./server-names";
import { observeLeaseWindow, toSurveyedFacts, type ConfiguredMeta, type Survey } from "./survey";
import { isDropped } from "./table-znodes";

const CONNECT_TIMEOUT_MS = 3000;

/** @param options `meta`: the meta from whose host the replica servers are contacted */
export async function observeReplicaList(
  survey: Survey,
  { meta, whyNoCluster }: { readonly meta: ConfiguredMeta; readonly whyNoCluster: string },
): Promise<FactsFromReplicaList> {
  const { runtime, consumer, journal, metas } = survey;
  const host = runtime.host(meta.name);
  const { addresses, problems } = await resolveReplicaServers(host, consumer);
  // The recovery uses the servers that the record calls alive. That must be every server in the user's list, even a
  // server that is silent now.
  const nodes = addresses.map((address) => ({ address, alive: true }));
  const leaseWindow = await observeLeaseWindow(survey, nodes);
  const root = consumer.clusterRoot ?? readClusterRoot(meta.config);
  const leaseSeconds = leaseWindow.stoppedAfter;
  const record = buildDeclaredRecord(journal, { primary: meta.name, root, nodes, leaseSeconds });
  const silentReplicaServers = await listSilentServers(host, nodes);
  const undeclaredMetas = await observeOtherMetas(journal.from, readLockQueuePath(meta.config, root), metas);
  return {
    obtainedFrom: "replica list",
    ...toSurveyedFacts(survey),
    whyNoCluster,
    leaseWindow,
    record,
    unresolvedServerProblems: problems,
    silentReplicaServers,
    undeclaredMetas,
    originHasNewest: journal.newest !== "destination",
  };
}

/** Builds the record of the cluster (`record.ts`) that a move normally makes from the leader's answer. */
function buildDeclaredRecord(
  { from, record: earlierRecord }: JournalFacts,
  { primary, root, nodes, leaseSeconds }: Pick<ClusterRecord, "primary" | "root" | "nodes" | "leaseSeconds">,
): ClusterRecord {
  return {
    // The record comes from the arguments, and no meta may be started on the old metadata.
    isDeclared: true,
    isDamaged: true,
    // The current tables (`apps`) are unknown. `older` tells the verification to accept tables that the record lacks.
    older: true,
    recovers: true,
    apps: [],
    // At the meta level `steady`, Pegasus repairs the partitions after the recovery. At `freezed` it would not.
    level: "steady",
    freezed: false,
    primary,
    root,
    hostsList: from.connectString,
    nodes,
    leaseSeconds,
    knownTables: earlierRecord && listKnownTables(earlierRecord),
  };
}

/** Lists the live tables of an earlier record, so that a table that the recovery does not bring back is noticed. */
function listKnownTables({ apps, knownTables }: ClusterRecord): ClusterRecord["knownTables"] {
  return knownTables ?? apps.filter((app) => !isDropped(app)).map(({ id, name }) => ({ id, name }));
}

async function listSilentServers(host: Host, servers: readonly ReplicaServer[]): Promise<string[]> {
  const silentServers = await filterConcurrently(
    listAliveEndpoints(servers),
    async (server) => !(await isAcceptingConnections({ host, ...server }, CONNECT_TIMEOUT_MS)),
  );
  return silentServers.map(({ address, port }) => joinHostAndPort(address, port));
}
