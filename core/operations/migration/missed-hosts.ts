/**
 * A cutover, or its undo, needs only a quorum of each ensemble. The steps for a host that is down are deferred, and that host has
 * _missed_ the cutover. Once the host is back, its server may still be pinned or closed, so that its clients get no answer.
 */
import { getOppositeSide } from "../../engine/operation";
import { BEST_EFFORT } from "../../engine/step";
import type { MigrationArgs } from "../../migration/inputs/args";
import { getMigrationId } from "../../migration/inputs/migration-id";
import { planDeferred } from "../../migration/prepare/deferred";
import { listDeferredSteps } from "../../migration/prepare/deferred-steps";
import { planForwardingRepair } from "../../migration/prepare/maintain-forwarding";
import type { MigrationSession } from "../../migration/session/open";
import { getProcessState } from "../../migration/session/process-state";
import type { RecoveryProcess } from "../../migration/session/recovery-process";
import { listPausedConsumers, type MigrationContext } from "../../migration/state/context";
import { openPort } from "../../zookeeper/steps/cutover/open-port";
import { arm, readArmedFence } from "../../zookeeper/steps/fence/arm";
import { withKnownHistory } from "./known-journal";

/** Lists the hosts that have missed the last cutover or its undo, according to the journal. */
export function listMissedHosts({ runtime, history }: MigrationContext): string[] {
  // Every move with a cutover first arms a fence on the hosts that it leaves.
  const move = history.runs.findLast(({ plan }) => arm.isIn(plan));
  if (move?.plan.operation.kind !== "move") return [];
  const from = runtime.ensemble(getOppositeSide(move.plan.operation.to));
  // Unlike `move.results`, `move.found` still has the results of steps that were undone.
  const { fences } = readArmedFence(from, { results: move.found });

  const missedHosts = new Set<string>();
  for (const { kind, host } of listDeferredSteps({ runtime, history }).flat()) {
    const isStillClosed = kind === openPort.kind;
    // A server of `from` that was already stopped before the cutover had no clients, so its deferred steps can wait.
    const wasRunningWhenArmed = fences[host]?.isRunning;
    if (isStillClosed || wasRunningWhenArmed) missedHosts.add(host);
  }
  return [...missedHosts];
}

/** Runs the deferred part of a cutover on the hosts that are back. @returns whether it has run anything */
export async function completeCutover(session: MigrationSession): Promise<boolean> {
  const context = await session.readContext();
  if (!isCompletionDue(context)) return false;

  // The work is planned for the side that has the data. With the other side as the goal, the plan would prepare the next move.
  const args = { ...context.args, active: context.history.active };
  const plan = await planDeferred({ ...context, args });
  if (!plan) return false;

  const forwardingRepair = await planForwardingRepair(context);
  const optionalStages = forwardingRepair.map((stage) => ({ ...stage, quorum: BEST_EFFORT }));
  await session.run({ ...plan, stages: [...plan.stages, ...optionalStages] });
  return true;
}

function isCompletionDue(context: MigrationContext): boolean {
  if (listMissedHosts(context).length > 0) return true;
  // Paused consumers are not resumed while a server of the abandoned side is running again. The deferred steps stop such servers.
  return listPausedConsumers(context).length > 0;
}

/** Leaves the missed hosts to a background process. An operation does not wait for a minority, which may be gone for good. */
export async function handOverMissedHosts(args: MigrationArgs, recovery: RecoveryProcess): Promise<void> {
  // A repointing makes no cutover itself. But if the move before it in this process has made one, that move's recovery process is
  // still waiting.
  const followsCutover =
    recovery.mayHavePaused || getProcessState().waitingRecoveries.has(getMigrationId(args));
  if (!followsCutover) return;
  const missedHosts = await withKnownHistory(args, listMissedHosts);
  if (missedHosts.length === 0) return;
  const handOverNotice = await recovery.handOver();
  recovery.caller.log(
    `warning: ${missedHosts.join(", ")} missed the end of the cutover, so clients may get no answer there. ${handOverNotice}`,
  );
}
