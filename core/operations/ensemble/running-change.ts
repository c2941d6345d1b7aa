/**
 * What `pulumi-zookeeper status` shows while another process is changing a managed ensemble: the step that it has reached, for how
 * long consumers have been unable to write, and whether a quorum serves, if one should. Changes nothing, and takes no lock.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { reconstructRuns, type Run } from "../../engine/journal";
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
import { withQuickEnsembleRuntime } from "./ensemble-runtime";
import { listRunsSinceRebuild } from "./hold-consumers";
import { hasMovedDataTo } from "./migrated-data";
import { readRuns } from "./read-runs";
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

    const runs = await readRunsWithStepTexts(runtime);
    return {
      ...describeRunningOperation(lock, runs),
      writesPausedSeconds: measureConsumerPause(runs),
      // If the members do not serve, `observeServing` asks for them again, because the change may have moved on meanwhile.
      serving: await observeServing(() => tryFindingMembersThatShouldServe(runtime, args, isTarget)),
    };
  });
}

/**
 * Reads the runs, or none if the journal is unreadable. The text that `status` shows for a step is rebuilt from the arguments. An
 * ensemble's runtime lacks the consumers' arguments, so only the runs that change servers get such texts.
 */
async function readRunsWithStepTexts(runtime: RuntimeContext): Promise<Run[]> {
  const entries = assumeIfUnknown(await ask(readJournal(runtime, runtime.hostNames)), []);
  const describeStep = createDescriberFor(runtime);
  return reconstructRuns(entries, (step, operation) =>
    changesServers(operation) ? describeStep(step, operation) : undefined,
  );
}

function changesServers({ kind }: Operation): boolean {
  return kind === "install" || kind === "remove";
}

/**
 * Before a restart on older data, a run stops the consumers from writing, until a later run has rebuilt them. So their pause began
 * with the first such run since the last rebuild.
 * @returns seconds, or undefined if no consumer is paused
 */
function measureConsumerPause(runs: readonly Run[]): number | undefined {
  const [firstPausingRun] = listRunsSinceRebuild(runs);
  return measureSecondsSince(firstPausingRun?.begun);
}

/** If the journals cannot be read, `status` says nothing about the quorum. */
async function tryFindingMembersThatShouldServe(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  isTarget: boolean,
): Promise<Ensemble | undefined> {
  const members = await ask(findMembersThatShouldServe(runtime, args, isTarget));
  return assumeIfUnknown(members, undefined);
}

/** @returns undefined if no quorum is expected now, or if that cannot be judged */
async function findMembersThatShouldServe(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  isTarget: boolean,
): Promise<Ensemble | undefined> {
  const [runs, hasClients] = await Promise.all([readRuns(runtime), isUsedByClients(runtime, args, isTarget)]);
  if (!hasClients) return undefined;

  const changes = runs.filter(({ plan }) => changesServers(plan.operation));
  const lastFinishedChange = changes.findLast(({ outcome }) => outcome === "done");
  // False during the first installation, and after a removal.
  const isInstalled = lastFinishedChange?.plan.operation.kind === "install";
  const latestChange = changes.at(-1);
  if (!isInstalled || !latestChange) return undefined;
  return selectMembersOfChange(runtime.ensemble("target"), latestChange);
}

/** @returns undefined if the change is a removal, or has members that our arguments lack, which may be the ones that serve */
function selectMembersOfChange(ensemble: Ensemble, { plan, outcome }: Run): Ensemble | undefined {
  if (plan.operation.kind !== "install") return undefined;
  const addresses = plan.operation.members ?? ensemble.servers.map(({ address }) => address);
  const knownMembers = ensemble.servers.filter(({ address }) => addresses.includes(address));
  const hasUnknownMembers = knownMembers.length < addresses.length;
  // A restart on older data stops every member, so the unknown members cannot be serving either.
  const isRestartingOnOlderData = !outcome && stageOlderData.isIn(plan);
  if (hasUnknownMembers && !isRestartingOnOlderData) return undefined;
  return ensemble.selectServers(knownMembers.map(({ name }) => name));
}

/** Whether clients depend on the ensemble now. */
async function isUsedByClients(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  isTarget: boolean,
): Promise<boolean> {
  const migrations = await findMigrationsOfEnsemble(runtime, args, runtime.hostNames);
  // An unfinished move stops and starts the servers on purpose.
  if (migrations.some(({ history }) => history.pendingMove)) return false;
  if (migrations.some((migration) => hasTakenDataAway(args, migration))) return false;
  if (migrations.some((migration) => hasMovedDataTo(args, migration))) return true;

  // No journal shows a move to this ensemble. If it gets its data from one, it is still waiting, unless that move is long finalized.
  const getsDataFromMigration = isTarget || args.startsWithData;
  if (getsDataFromMigration) return isFinalized(runtime);
  return true;
}

/** Whether a migration or its rollback has taken the data to another ensemble. */
function hasTakenDataAway(args: EnsembleArgs, migration: FoundMigration): boolean {
  if (hasMovedDataTo(args, migration)) return false;
  return migration.history.active === "target" || isAbandonedByRollback(args, migration.history);
}
