/** Implements `pulumi-zookeeper standby`, which keeps the next migration or rollback prepared. */
import { discardStandby, runStandby, type StandbyOptions } from "../core/migration/operations/standby";
import { createCaller, formatTimeOfDay } from "../core/migration/session/progress";
import { closeConnectionPool } from "../core/migration/session/runtime";
import { loadStackMigration } from "./stack-state";

export async function runStandbyCommand({
  stack,
  to,
  discard,
}: StandbyOptions & { readonly stack?: string; readonly discard?: boolean }): Promise<void> {
  const log = (line: string) => console.log(`${formatTimeOfDay()}  ${line}`);
  const caller = { ...createCaller(undefined), log, show: log };
  try {
    if (discard) await discardStandby(await loadStackMigration(stack), caller);
    else await runStandby(() => loadStackMigration(stack), caller, { to });
  } finally {
    await closeConnectionPool();
  }
}
