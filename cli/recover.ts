/** Implements `pulumi-zookeeper recover`, which ends the write pause of an interrupted cutover. */
import { STATUS_INTERVAL_MS } from "../core/engine/progress";
import { createCaller, formatTimeOfDay, type Caller } from "../core/migration/session/progress";
import { closeConnectionPool } from "../core/migration/session/runtime";
import { recoverWrites } from "../core/operations/migration/recover";
import { loadInterruptedMigration, type StackSelection } from "./stack-state";

export async function runRecoverCommand(selection: StackSelection): Promise<void> {
  const log = (line: string) => console.log(`${formatTimeOfDay()}  ${line}`);
  try {
    await recoverStack(selection, {
      ...createCaller(undefined),
      log,
      show: log,
      statusIntervalMs: STATUS_INTERVAL_MS,
    });
  } finally {
    await closeConnectionPool();
  }
}

export async function recoverStack(selection: StackSelection, caller: Caller): Promise<void> {
  const args = await loadInterruptedMigration(selection);
  if (args) await recoverWrites(args, caller);
  else
    caller.log(
      "the migration is finalized, so no cutover can be interrupted. To check it, run pulumi-zookeeper status",
    );
}
