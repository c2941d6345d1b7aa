/**
 * Observes once whether a repointed Pegasus cluster works on the destination. `steps/wait-until-verified.ts` repeats the
 * observation until it passes. There are two kinds:
 *
 * - `verifyCluster` follows a move that has stopped all meta servers ("metas"). The cluster must be healthy, and must
 *   match the record from before the move: its meta level, replica servers, tables, and their settings ("envs").
 * - `verifyServingCluster` follows a rolling restart. Users may have changed the cluster meanwhile, so it only has to
 *   be healthy, and to have lost no table.
 *
 * The cheap checks run first, because each start of Pegasus's shell takes a second. The first failed check ends the
 * observation. A failure is *permanent* if waiting cannot cure it.
 */
import { MigrationError } from "../../engine/errors";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ClusterState } from "./facts";
import { findClusterDifferences, findMissingNodes, findUnhealthyTables } from "./read/findings";
import { listAliveAddresses } from "./read/nodes";
import type { ClusterRecord } from "./record";
import {
  findChangedSettings,
  getSettingsPath,
  loadSettings,
  observeSettings,
  type TableSettings,
} from "./table-settings";
import {
  listUserTables,
  toFailure,
  toPermanentFailure,
  toSuccess,
  type ClusterObservation,
} from "./verification-result";
import { observeClusterOnDestination, type ExpectedCluster } from "./verify-destination";
import {
  buildTableBaseline,
  compareTables,
  findVanishedTables,
  type TableExpectations,
} from "./verify-tables";

export interface ExpectedClusterState extends ExpectedCluster, TableExpectations {
  /** Name of the consumer. */
  readonly consumer: string;
  /**
   * Whether replica servers may be missing, as after a recovery with `skipBadNodes`. The remaining servers must hold
   * every replica.
   * @default false
   */
  readonly mayLackNodes?: boolean;
}

/** @throws MigrationError if nothing was recorded to compare with */
export async function verifyCluster(
  runtime: RuntimeContext,
  expected: ExpectedClusterState,
): Promise<ClusterObservation> {
  const destination = await observeClusterOnDestination(runtime, expected);
  if (!destination.ok) return destination.failure;
  const { cluster } = destination;
  const outcome = await compareWithRecord(runtime, expected, cluster);
  return { ...outcome, cluster };
}

export async function verifyServingCluster(
  runtime: RuntimeContext,
  expected: ExpectedCluster,
): Promise<ClusterObservation> {
  const destination = await observeClusterOnDestination(runtime, expected);
  if (!destination.ok) return destination.failure;
  const { cluster } = destination;
  const vanishedTables = findVanishedTables(expected.record?.apps ?? [], cluster.apps);
  if (vanishedTables.length > 0) return toPermanentFailure(vanishedTables);
  const problems = [...findClusterDifferences(cluster.info), ...findUnhealthyTables(listUserTables(cluster))];
  if (problems.length > 0) return { ...toFailure(problems), cluster };
  return { ...toSuccess(cluster, { envs: "not compared: the metas kept serving" }), cluster };
}

async function compareWithRecord(
  runtime: RuntimeContext,
  expected: ExpectedClusterState,
  cluster: ClusterState,
): Promise<ClusterObservation> {
  const { record } = expected;
  if (!record) throw nothingToCompareError();
  const serverProblems = findServerProblems(expected, record, cluster);
  const partitionProblems = findUnhealthyTables(listUserTables(cluster));

  // After a copy, `allowIncompleteMetadata` accepts any tables and envs, so the cluster only has to be healthy.
  if (expected.allowIncompleteMetadata && !expected.isRecovery) {
    const healthProblems = [...serverProblems, ...partitionProblems];
    if (healthProblems.length > 0) return toFailure(healthProblems);
    return toSuccess(cluster, { envs: "not compared: allowIncompleteMetadata is set" });
  }

  const savedSettings = await loadCurrentSettings(runtime, expected);
  const tables = compareTables(buildTableBaseline(record, savedSettings, expected), cluster.apps);
  if (tables.areChangesPermanent) return toPermanentFailure(tables.changes);
  const problems = [...serverProblems, ...tables.changes, ...partitionProblems];
  if (problems.length > 0) return toFailure(problems);

  if (!savedSettings)
    return toSuccess(cluster, { envs: "not compared: no meta could be asked for them before" });
  return compareSettings(runtime, expected, { savedSettings, cluster });
}

/** Describes what is wrong with the leader and its meta level, and which recorded replica servers are not alive. */
function findServerProblems(
  { mayLackNodes }: ExpectedClusterState,
  record: ClusterRecord,
  { info, nodes }: ClusterState,
): string[] {
  // Pegasus reports the level `freezed`, whatever is configured, while too few replica servers are ALIVE. If that was
  // already so before the move, it is accepted now.
  const isStillFreezed = record.freezed && info.level === "freezed";
  const expectedLevel = isStillFreezed ? "freezed" : record.level;
  const requiredNodes = mayLackNodes ? [] : listAliveAddresses(record.nodes);
  return [...findClusterDifferences(info, expectedLevel), ...findMissingNodes(requiredNodes, nodes)];
}

/** @returns undefined if the tables' settings were never saved, or may have changed since */
async function loadCurrentSettings(
  runtime: RuntimeContext,
  expected: ExpectedClusterState,
): Promise<readonly TableSettings[] | undefined> {
  const saved = await loadSettings(runtime, expected);
  return saved?.isCurrent ? saved.tables : undefined;
}

/** This needs another query to the leading meta, because its list of tables has only the number of envs. */
async function compareSettings(
  runtime: RuntimeContext,
  expected: ExpectedClusterState,
  {
    savedSettings,
    cluster,
  }: { readonly savedSettings: readonly TableSettings[]; readonly cluster: ClusterState },
): Promise<ClusterObservation> {
  const current = await observeSettings(runtime, expected.shell, listUserTables(cluster));
  if (!current.ok) return toFailure([current.reason]);
  const changed = findChangedSettings(savedSettings, current.tables);
  if (changed.length === 0) return toSuccess(cluster, { envs: "the same values as were saved" });
  const failure = toPermanentFailure(changed);
  const path = getSettingsPath(runtime, expected);
  return { ...failure, found: `${failure.found}; the previous values are in ${path} on each meta's host` };
}

function nothingToCompareError(): MigrationError {
  return new MigrationError(
    "pegasus-nothing-to-compare",
    "the Pegasus cluster cannot be verified, because its tables were not recorded before the meta servers stopped. " +
      "Check it by hand with `ls -d` and `nodes -d` in Pegasus's shell.",
  );
}
