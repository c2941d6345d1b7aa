/**
 * What `pulumi-zookeeper status` shows while another process is changing a managed ensemble: the step that it has reached, and
 * whether a quorum serves, if one should. Changes nothing, and takes no lock.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { reconstructRuns } from "../../engine/journal";
import type { Operation } from "../../engine/operation";
import { findMigrationsOfEnsemble, type FoundMigration } from "../../migration/ownership/found-migrations";
import { isAbandonedByRollback } from "../../migration/ownership/other-migrations";
import { createDescriberFor } from "../../migration/session/check-run";
import { findLockHolder, type LocalCommandOptions } from "../../migration/session/lock-holder";
import { readJournal } from "../../migration/session/locked-journal";
import {
  describeRunningOperation,
  measureSecondsSince,
  observeServing,
  type RunningOperation,
} from "../../migration/session/running";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { stageOlderData } from "../../zookeeper/steps/older-data/stage";
import { listRunsSinceRebuild } from "./hold-consumers";
import { hasMovedDataTo } from "./lost-data";
import { withQuickEnsembleRuntime } from "./members";
import { isFinalized } from "./situation";

/**
 * @param options.isTarget whether the ensemble is the target of a migration that is not finalized
 * @returns undefined unless another process is working on the ensemble's hosts
 */
export function observeEnsembleOperation(
  args: EnsembleArgs,
  { isTarget = false, ...options }: LocalCommandOptions & { readonly isTarget?: boolean } = {},
): Promise<RunningOperation | undefined> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    const hosts = runtime.hostNames.map((name) => runtime.host(name));
    const lock = await findLockHolder([hosts], options);
    if (lock?.rank !== "command") return undefined;

    const entries = await ask(readJournal(runtime, runtime.hostNames));
    const describe = createDescriberFor(runtime);
    // The other runs work on consumers, whose arguments an ensemble's runtime lacks.
    const runs = reconstructRuns(assumeIfUnknown(entries, []), (step, operation) =>
      changesServers(operation) ? describe(step, operation) : undefined,
    );
    const [firstHoldOfConsumers] = listRunsSinceRebuild(runs);
    const findMembers = async () =>
      assumeIfUnknown(await ask(findMembersThatShouldServe(runtime, args, isTarget)), undefined);
    return {
      ...describeRunningOperation(lock, runs),
      writesPausedSeconds: measureSecondsSince(firstHoldOfConsumers?.begun),
      serving: await observeServing(findMembers),
    };
  });
}

function changesServers({ kind }: Operation): boolean {
  return kind === "install" || kind === "remove";
}

/**
 * Returns the members that should serve now, or undefined if that is not expected or cannot be judged:
 * - no client depends on the ensemble
 * - it is being installed for the first time, or is being or has been removed
 * - the running change has members that `args` lacks, and these may be the ones that serve
 */
async function findMembersThatShouldServe(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  isTarget: boolean,
): Promise<Ensemble | undefined> {
  const [entries, isUsed] = await Promise.all([
    readJournal(runtime, runtime.hostNames),
    isUsedByClients(runtime, args, isTarget),
  ]);
  const changes = reconstructRuns(entries).filter(({ plan }) => changesServers(plan.operation));
  const lastChange = changes.at(-1);
  const lastFinishedChange = changes.findLast(({ outcome }) => outcome === "done");
  if (!isUsed) return undefined;
  const wasInstalled = lastFinishedChange?.plan.operation.kind === "install";
  if (!wasInstalled || lastChange?.plan.operation.kind !== "install") return undefined;

  const ensemble = runtime.ensemble("target");
  const addresses = lastChange.plan.operation.members ?? ensemble.servers.map(({ address }) => address);
  const members = ensemble.servers.filter(({ address }) => addresses.includes(address));
  const hasUnknownMembers = members.length < addresses.length;
  // A restart on older data stops every member, so the unknown ones cannot be serving either.
  const isRestartingOnOlderData = !lastChange.outcome && stageOlderData.isIn(lastChange.plan);
  if (hasUnknownMembers && !isRestartingOnOlderData) return undefined;
  return ensemble.selectServers(members.map(({ name }) => name));
}

/**
 * Whether clients depend on the ensemble now. The first case that applies decides:
 * 1. No, while a move is unfinished, because it stops and starts the servers.
 * 2. No, if a migration or a rollback has taken the data to another ensemble.
 * 3. Yes, if a migration has brought the data here.
 * 4. Otherwise yes, unless the ensemble is still waiting for a migration to bring its data.
 */
async function isUsedByClients(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  isTarget: boolean,
): Promise<boolean> {
  const migrations = await findMigrationsOfEnsemble(runtime, args, runtime.hostNames);
  if (migrations.some(({ history }) => history.pendingMove)) return false;
  const hasTakenDataAway = (migration: FoundMigration) => {
    if (hasMovedDataTo(args, migration)) return false;
    return migration.history.active === "target" || isAbandonedByRollback(args, migration.history);
  };
  if (migrations.some(hasTakenDataAway)) return false;
  if (migrations.some((migration) => hasMovedDataTo(args, migration))) return true;
  const getsDataFromMigration = isTarget || args.startsWithData;
  return getsDataFromMigration ? isFinalized(runtime) : true;
}
