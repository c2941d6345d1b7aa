/**
 * The central step of `method: recover`: tells a Pegasus meta server, which was started on an empty root and waits for
 * this, to rebuild the metadata from the replica servers' data. `recover-command.ts` sends the command, and
 * `recovery-losses.ts` judges what was lost. This file turns the outcome into the step's result or error.
 *
 * The step is the point of no return, after which the engine undoes nothing. The exception is a failure before Pegasus has
 * written a table, because the old metadata is then still valid. The step reports that by throwing
 * {@link StepHadNoEffect}, which lets the engine undo the run.
 */
import { ask } from "../../../engine/ask";
import { HostUnreachable, MigrationError } from "../../../engine/errors";
import { StepHadNoEffect } from "../../../engine/execute";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { readMinLiveNodes } from "../config";
import { withEnsembleClient } from "../ensemble-client";
import type { MetaFacts, PegasusMove } from "../facts";
import { stopService } from "../meta-service";
import type { RecoveryHint, RecoveryVerdict } from "../read/recover";
import { requireRecord } from "../record";
import { readTables } from "../table-znodes";
import { getMetadataRoot, getStepMetaServer, type RecoveryContext } from "./context";
import { definePegasusStep } from "./define";
import { recoveryParams, toParamsWithClusterRecord } from "./params";
import { formatRecoverFlags, RECOVER_WAIT_SECONDS, sendRecoverCommand } from "./recover-command";
import { acceptLossesOrStopMeta, formatHint } from "./recovery-losses";
import { listRecoveryNodes, resolveRecoveryAddresses } from "./recovery-nodes";
import { MetaEnded } from "./watch-recovering-meta";

/** The step runs on the host of the waiting meta, whose log shows the outcome. */
export function recoverMetadataStep(pegasus: PegasusMove, meta: MetaFacts): Step {
  return recoverMetadata.step(pegasus, {
    id: `recover ${pegasus.consumer.name}`,
    host: meta.name,
    params: { ...toParamsWithClusterRecord(pegasus), since: pegasus.facts.stoppingMoveId },
    pointOfNoReturn: true,
    // Pegasus reports a recovery's losses only once. If the journal lacks that report, the recovery must be repeated.
    replansIfInterrupted: true,
  });
}

export const recoverMetadata = definePegasusStep({
  kind: "pg.recover",
  role: "copy",
  params: recoveryParams,
  describe: ({ consumer }) => ({
    action: `recover -s <the replica servers>${formatRecoverFlags(consumer)}`,
  }),
  observe: createAlwaysApplyObserver("recovered", "not asked by this process"),
  async apply(context) {
    const nodes = await resolveRecoveryAddresses(context);
    const verdict = await sendOrGiveUp(context, nodes);
    switch (verdict.kind) {
      case "complete":
        return { nodes, warnings: await acceptLossesOrStopMeta(context, []) };
      case "complete-with-losses":
        return { nodes, warnings: await acceptLossesOrStopMeta(context, verdict.hints) };
      case "not-waiting":
        await stopService(getStepMetaServer(context));
        throw recoveredAlreadyError(context);
      case "no-reply":
      case "failed":
      case "may-be-tried-again":
        return stopMetaAndThrow(context, await toFailure(context, verdict));
    }
  },
});

async function sendOrGiveUp(context: RecoveryContext, nodes: readonly string[]): Promise<RecoveryVerdict> {
  try {
    return await sendRecoverCommand(context, nodes);
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const finding = error instanceof MetaEnded ? error.finding : error.text;
    return stopMetaAndThrow(context, { error, finding });
  }
}

interface RecoveryFailure {
  readonly error: MigrationError;
  /** What the operator is shown instead of the error if the run is undone, because the error's advice no longer applies then. */
  readonly finding: string;
}

/** Ends a failed recovery, and tells the engine whether the run can still be undone. */
async function stopMetaAndThrow(
  context: RecoveryContext,
  { error, finding }: RecoveryFailure,
): Promise<never> {
  // Nothing can be stopped or checked on a lost host. The run is resumed, and this step repeated, once the host is back.
  if (error instanceof HostUnreachable) throw error;
  // If the old metadata is damaged, there is nothing to go back to. The meta is left waiting for `recover`, so that the
  // next attempt need not wait for the replica servers' leases to expire again.
  if (requireRecord(context.params).isDamaged) throw error;

  // If the stop or the read fails, a table may have been written, so the run must not be undone.
  const tableCount = await ask(stopMetaAndCountTables(context));
  const isNothingWritten = tableCount.state === "known" && tableCount.value === 0;
  throw isNothingWritten ? new StepHadNoEffect(error, finding) : error;
}

/**
 * Pegasus stores the rebuilt tables before it sends anything to a replica server (`server_state::on_start_recovery`),
 * so the old metadata is still valid if the root has no table. The meta is stopped first, because an unanswered `recover`
 * may still arrive.
 */
async function stopMetaAndCountTables(context: RecoveryContext): Promise<number> {
  await stopService(getStepMetaServer(context));
  const tables = await withEnsembleClient(context.to, (client) =>
    readTables(client, getMetadataRoot(context)),
  );
  return tables.length;
}

type FailureVerdict = Extract<
  RecoveryVerdict,
  { readonly kind: "may-be-tried-again" | "no-reply" | "failed" }
>;

async function toFailure(context: RecoveryContext, verdict: FailureVerdict): Promise<RecoveryFailure> {
  const { cause, advice } = await explainFailure(context, verdict);
  const finding = `recover: ${cause}`;
  return { error: new MigrationError("pegasus-recovery-failed", `${finding} ${advice}`), finding };
}

async function explainFailure(
  context: RecoveryContext,
  verdict: FailureVerdict,
): Promise<{ cause: string; advice: string }> {
  switch (verdict.kind) {
    case "no-reply":
      return {
        cause: `no answer within ${RECOVER_WAIT_SECONDS} s.`,
        advice: "Check the meta server's log, then run the same command again.",
      };
    case "failed":
      return {
        cause: `${verdict.code}: ${formatHints(verdict.hints)}.`,
        advice: "Check the meta's log; the next run empties a half-written root.",
      };
    case "may-be-tried-again":
      return {
        cause: `ERR_TRY_AGAIN, nothing was written: ${formatHints(verdict.hints)}.`,
        advice: `Fix it and run the same command again. ${await formatSkipAdvice(context, verdict.hints)}`,
      };
  }
}

function formatHints(hints: readonly RecoveryHint[]): string {
  return hints.map(formatHint).join("; ");
}

/** Offers `skipBadNodes` only if the remaining servers are enough for Pegasus to repair the partitions. */
async function formatSkipAdvice(context: RecoveryContext, hints: readonly RecoveryHint[]): Promise<string> {
  const badNodeCount = hints.filter((hint) => hint.kind === "bad-node" && !hint.skipped).length;
  if (badNodeCount === 0)
    return "Or set skipLostPartitions: true (-l), which makes the lost partitions empty.";
  const remaining = listRecoveryNodes(context).length - badNodeCount;
  const needed = readMinLiveNodes(await context.host.readFile(context.consumer.configPath));
  if (remaining >= needed)
    return "Or set skipBadNodes: true (-b), which gives up what only those servers hold.";
  return (
    `Skipping them would not bring writes back: ${remaining} replica servers would remain, and Pegasus repairs no ` +
    `partition with fewer than ${needed} (min_live_node_count_for_unfreeze).`
  );
}

/** An earlier `recover` has succeeded, and its report of losses is gone. */
function recoveredAlreadyError({ host }: RecoveryContext): MigrationError {
  return new MigrationError(
    "pegasus-recovered-already",
    `${host.name}: the meta server has already rebuilt Pegasus's metadata from the replica servers, in an earlier attempt ` +
      "(ERR_SERVICE_ALREADY_RUNNING). Pegasus reports missing replicas only once, and that report was lost, so the " +
      "meta server was stopped. To recover again, run the same command again.",
  );
}
