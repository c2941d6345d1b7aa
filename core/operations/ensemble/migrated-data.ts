/**
 * What a migration has brought to a managed ensemble, and whether the ensemble still has it. Changes nothing.
 *
 * The migration's journal records a _baseline_: the last zxid that the ensemble is known to have acknowledged, and the seed. If the
 * operator accepts a loss in a later update of the ensemble, the ensemble's own journal records a new baseline, which replaces it.
 */
import { listHostNames } from "../../arguments/hosts";
import { ask, assumeIfUnknown } from "../../engine/ask";
import type { Loss } from "../../engine/consent";
import type { Problem } from "../../engine/errors";
import { reconstructRuns, type Run } from "../../engine/journal";
import { listSteps } from "../../engine/step";
import type { FoundMigration } from "../../migration/ownership/found-migrations";
import { findDataBaseline } from "../../migration/preflight/data/data-baseline";
import { readJournal } from "../../migration/session/unlocked-journal";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { checkDataIntact } from "../../zookeeper/observation/data-intact";
import { describeMissingWrites } from "../../zookeeper/observation/missing-writes";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import type { DataBaseline } from "../../zookeeper/server/lineage";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { awaitQuorum } from "../../zookeeper/steps/service/await-quorum";
import { findLastFinishedChange } from "./read-runs";

/** Whether the migration has moved data to these hosts. The hosts may also hold the journal of a migration away from them. */
export function hasMovedDataTo({ hosts }: EnsembleArgs, { history }: FoundMigration): boolean {
  if (history.active !== "target") return false;
  const move = history.findLastMoveTo("target");
  if (!move) return false;
  // A move that copies data waits for the quorum of its destination, and runs that step on one of the destination's hosts.
  const quorumSteps = listSteps(move.plan).filter(({ kind }) => kind === awaitQuorum.kind);
  return quorumSteps.some(({ host }) => host in hosts);
}

/** Lists the baseline that each migration to this ensemble has recorded. */
export function listMigratedBaselines(
  args: EnsembleArgs,
  migrations: readonly FoundMigration[],
): DataBaseline[] {
  return migrations
    .filter((migration) => hasMovedDataTo(args, migration))
    .map(({ history }) => findDataBaseline(history, "target"));
}

interface MigratedDataCheck {
  /** The proofs that data is missing. */
  readonly problems: readonly Problem[];
  /** The hosts whose unreadable files may hide a loss. */
  readonly unobserved: readonly Problem[];
  /**
   * What the operator would have to accept in order to go on without the missing data.
   * @param ensembleRuns the ensemble's runs before the update that accepts it. Its last change tells this loss from a later one
   */
  describeLoss(ensembleRuns: readonly Run[]): Loss;
}

/**
 * Compares the servers with the current baseline.
 * @param migration the migration that has brought the data. Without one, the servers are only compared with each other
 */
export async function checkMigratedData(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  migration: FoundMigration | undefined,
): Promise<MigratedDataCheck> {
  const ensemble = runtime.ensemble("target");
  const baseline = migration ? await findCurrentBaseline(runtime, migration) : {};
  const { losses, unobserved = [] } = await checkDataIntact(ensemble, statuses, baseline);
  const describeLoss = (ensembleRuns: readonly Run[]) =>
    describeMissingWrites(ensemble, baseline, findLastFinishedChange(ensembleRuns)?.id);
  return { problems: losses, unobserved, describeLoss };
}

async function findCurrentBaseline(
  runtime: RuntimeContext,
  { history }: FoundMigration,
): Promise<DataBaseline> {
  const lastMigrationRun = history.runs.at(-1);
  if (!lastMigrationRun) return {};
  // If the ensemble's journal cannot be read, the migration's baseline applies, which is the stricter of the two.
  const entries = await ask(readJournal(runtime, listHostNames(runtime.installed().hosts)));
  const ensembleRuns = reconstructRuns(assumeIfUnknown(entries, []));
  const laterRuns = ensembleRuns.filter(({ begun }) => begun > lastMigrationRun.begun);
  for (const { plan } of laterRuns.toReversed()) {
    const { operation } = plan;
    if (operation.kind === "maintenance" && operation.baseline)
      return { zxid: BigInt(operation.baseline.zxid) };
  }
  return findDataBaseline(history, "target");
}
