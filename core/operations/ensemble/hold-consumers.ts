/**
 * Protects the consumers (the declared services that use an ensemble) when it restarts on older data, and so loses writes that
 * they have seen. A consumer whose driver asks for it is _held_, which keeps it from writing, before the restart. Afterwards it
 * is _rebuilt_, which makes it agree with the older data and lets it write again.
 *
 * Both are maintenance runs in the ensemble's journal, so an interrupted change knows that a rebuild is still due.
 */
import { getConsumerDriver } from "../../consumers/drivers";
import type { Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { listSteps } from "../../engine/step";
import type { MigrationArgs } from "../../migration/inputs/args";
import {
  checkConsumersReadyForOlderData,
  type OlderDataRestart,
} from "../../migration/preflight/clients/older-data";
import { planConsumerHolds, planConsumerRebuilds } from "../../migration/prepare/consumer-holds";
import { withMigrationRuntime } from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import type { MigrationContext } from "../../migration/state/context";
import { readHistory } from "../../migration/state/history";
import { toMigrationArgs, withConsumerSession, type MemberChange } from "./consumer-session";

const MAINTENANCE = { kind: "maintenance" } as const;

/** Changes nothing. Returns why the consumers must not yet see the ensemble restart on older data. */
export async function checkConsumersBeforeRestart(
  change: MemberChange,
  restart: OlderDataRestart,
): Promise<Problem[]> {
  const args = toMigrationArgs(change);
  if (args.consumers.length === 0 && restart.replicas?.length === 0) return [];
  return withMigrationRuntime(args, (runtime) =>
    checkConsumersReadyForOlderData(toContext(runtime, args), args.consumers, { to: "target", restart }),
  );
}

/** Keeps the consumers from writing until {@link rebuildConsumers}, as far as their drivers require that. */
export function holdConsumers(change: MemberChange, caller: Caller): Promise<void> {
  return withConsumerSession(change, caller, async (session, args) => {
    const context = toContext(session.runtime, args);
    const stages = planConsumerHolds(context, args.consumers, "target");
    if (stages.length === 0) return;
    const held = args.consumers.filter(needsHold);
    caller.log(
      `WRITES PAUSED for ${held.map(({ name }) => name).join(", ")}, until a pulumi up has rebuilt them`,
    );
    await session.run({ title: "hold the consumers", operation: MAINTENANCE, stages });
  });
}

/** Only a driver with a procedure for older data holds and rebuilds its consumer. */
function needsHold(consumer: MigrationArgs["consumers"][number]): boolean {
  return getConsumerDriver(consumer).olderData?.procedure !== undefined;
}

/** Rebuilds the consumers that are held. The run is journaled even if it has no steps, to record that nothing is due any more. */
export function rebuildConsumers(change: MemberChange, caller: Caller): Promise<void> {
  return withConsumerSession(change, caller, async (session, args) => {
    const context = toContext(session.runtime, args);
    // A consumer whose hosts do not answer is presumed to be held. The run then fails at that consumer, and the rebuild stays due.
    const stages = await planConsumerRebuilds(context, "target", { presumesHeld: true });
    warnOfUndeclaredConsumers(await session.runs(), args, caller);
    await session.run({ title: "rebuild the consumers", operation: MAINTENANCE, stages });
  });
}

/** A held consumer that the operator has since removed from the arguments cannot be rebuilt. */
function warnOfUndeclaredConsumers(runs: readonly Run[], { consumers }: MigrationArgs, caller: Caller): void {
  const declaredNames = consumers.map(({ name }) => name);
  const undeclaredNames = listHeldConsumers(runs).filter((name) => !declaredNames.includes(name));
  for (const name of undeclaredNames)
    caller.log(
      `warning: ${name} is no longer in consumers, so its writes may stay paused until you rebuild it by hand (docs/guides/backup.md)`,
    );
}

/** The checks and planners are shared with migrations, and take a migration's context. No move is involved here, so it has no runs. */
function toContext(runtime: MigrationContext["runtime"], args: MigrationArgs): MigrationContext {
  return { runtime, args, history: readHistory([]) };
}

// The remaining functions read the runs in the ensemble's own journal, which has three kinds of maintenance run:
// - A hold has its steps in the phase `fence`.
// - A rebuild has its steps, if any, in the phase `release`.
// - A run with a `baseline` only records a zxid, and has nothing to do with consumers.

/** Whether consumers were held, and no rebuild has finished since. */
export function isRebuildDue(runs: readonly Run[]): boolean {
  const last = runs.findLast(isHoldOrRebuild);
  return last !== undefined && !isFinishedRebuild(last);
}

/** Lists the runs that have held consumers since the last finished rebuild, and the unfinished rebuilds. */
export function listRunsSinceRebuild(runs: readonly Run[]): Run[] {
  const consumerRuns = runs.filter(isHoldOrRebuild);
  return consumerRuns.slice(consumerRuns.findLastIndex(isFinishedRebuild) + 1);
}

function listHeldConsumers(runs: readonly Run[]): string[] {
  const steps = listRunsSinceRebuild(runs).flatMap(({ plan }) => listSteps(plan));
  const names = steps.map(({ params }) => params.consumer).filter((name) => typeof name === "string");
  return [...new Set(names)];
}

function isHoldOrRebuild({ plan: { operation } }: Run): boolean {
  return operation.kind === "maintenance" && !operation.baseline;
}

/** A run that has failed or was interrupted has no outcome. */
function isFinishedRebuild(run: Run): boolean {
  return run.outcome !== undefined && !isHold(run);
}

function isHold({ plan }: Run): boolean {
  return plan.stages.some(({ phase }) => phase === "fence");
}
