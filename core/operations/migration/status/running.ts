/**
 * The status while another process holds the lock and is changing the hosts: who runs it, which step it has reached, and whether
 * clients can write. The other checks are left out, because they would report that run's work as faults.
 *
 * The lock does not say what its holder is doing. The holder may be running the migration, or changing a managed target, which
 * takes the same lock but has a journal of its own. So both journals can contribute:
 *
 * | what                  | comes from                                       | or else from                            |
 * | --------------------- | ------------------------------------------------ | --------------------------------------- |
 * | step, and write pause | the migration's journal                          | the target's journal                    |
 * | which side serves     | the target's members, as its change defines them | the side that the migration says serves |
 *
 * `running-status.ts` judges and formats the result.
 */
import type { LockHolder } from "../../../journal/lock-rank";
import type { MigrationArgs } from "../../../migration/inputs/args";
import { getRecordedEnsemble } from "../../../migration/inputs/sides";
import type { LocalCommandOptions } from "../../../migration/session/lock-holder";
import { readMigrationHistory } from "../../../migration/session/read-journal";
import {
  describeRunningOperation,
  measureCurrentPause,
  observeServing,
  type RunningOperation,
  type RunningStep,
} from "../../../migration/session/running";
import { collectMigrationSecrets } from "../../../migration/session/secrets";
import type { MigrationContext } from "../../../migration/state/context";
import { findServingSide, type History } from "../../../migration/state/history";
import { concealSecrets } from "../../../report/conceal";
import { isManaged } from "../../../zookeeper/config/target";
import type { Serving } from "../../../zookeeper/observation/verify-serving";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { observeEnsembleOperation } from "../../ensemble/running-change";
import type { MigrationStatus } from "./result";
import { toRunningStatus } from "./running-status";

export async function observeRunning(
  context: MigrationContext,
  lock: LockHolder,
  options: LocalCommandOptions,
): Promise<MigrationStatus> {
  const { args, history } = context;
  const migrationRun = describeRunningOperation(lock, history.runs, listConsumerNames(args));
  const migrationPauseSeconds = measurePauseSeconds(args, history);
  const targetChange = await observeTargetChange(context, migrationRun, options);

  const running: RunningOperation = {
    ...migrationRun,
    step: concealSecretsInStep(migrationRun.step ?? targetChange?.step, args),
    writesPausedSeconds: migrationPauseSeconds ?? targetChange?.writesPausedSeconds,
    serving: targetChange?.serving ?? (await observeQuorumOfServingSide(context)),
  };
  // `history.active` changes only when the move ends, which may be long after its commit.
  return { active: findServingSide(history), finalized: history.finalized, ...toRunningStatus(running) };
}

function listConsumerNames({ consumers }: MigrationArgs): string[] {
  return consumers.map(({ name }) => name);
}

/** @returns for how many seconds the migration has kept writes paused, or undefined if they are not paused */
function measurePauseSeconds(args: MigrationArgs, history: History): number | undefined {
  return measureCurrentPause(history, listConsumerNames(args), { abandoned: args.abandonedConsumers });
}

/** @returns undefined if the lock cannot belong to a change of the target */
async function observeTargetChange(
  { args, history }: MigrationContext,
  migrationRun: RunningOperation,
  options: LocalCommandOptions,
): Promise<RunningOperation | undefined> {
  if (!isManaged(args.target)) return undefined;
  // After finalizing, the ensemble is no longer a migration's target. It stands alone, and must serve whatever is running.
  if (history.finalized) return observeEnsembleOperation(args.target, { ...options, isTarget: false });

  const isMigrationAtWork = migrationRun.step !== undefined;
  if (isMigrationAtWork) return undefined;
  return observeEnsembleOperation(args.target, { ...options, isTarget: true });
}

function concealSecretsInStep(step: RunningStep | undefined, args: MigrationArgs): RunningStep | undefined {
  if (!step) return undefined;
  return { ...step, description: concealSecrets(step.description, collectMigrationSecrets(args)) };
}

/** @returns undefined if the servers were not asked: after finalizing, and during a cutover */
async function observeQuorumOfServingSide(context: MigrationContext): Promise<Serving | undefined> {
  const { runtime, history } = context;
  if (history.finalized) return undefined;
  // Connections to the servers are tried from all hosts of the migration, as clients on those hosts would make them.
  const clientHosts = runtime.hostNames.map((name) => runtime.host(name));
  return observeServing(() => findEnsembleThatMustServe(context), clientHosts);
}

/**
 * Reads the journal afresh, because the run moves on while the servers are asked. If they do not serve, `observeServing` calls this
 * again to learn whether the run has begun its cutover in the meantime.
 * @returns undefined during a cutover, which stops and freezes the servers on purpose
 */
async function findEnsembleThatMustServe({ runtime, args }: MigrationContext): Promise<Ensemble | undefined> {
  const history = await readMigrationHistory(runtime, args);
  const isInCutover = history.pendingMove !== undefined && measurePauseSeconds(args, history) !== undefined;
  if (isInCutover) return undefined;
  return getRecordedEnsemble(runtime, history.runs, findServingSide(history));
}
