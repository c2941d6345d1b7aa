/** Implements `pulumi-zookeeper standby`, which keeps the next migration or rollback prepared. */
import { STATUS_INTERVAL_MS } from "../core/engine/progress";
import { createCaller, formatTimeOfDay } from "../core/migration/session/progress";
import { closeConnectionPool } from "../core/migration/session/runtime";
import { discardStandby, runStandby, type StandbyOptions } from "../core/operations/migration/standby";
import { loadStackMigration, type StackSelection } from "./stack-state";

export async function runStandbyCommand({
  to,
  discard,
  ...selection
}: StandbyOptions & StackSelection & { readonly discard?: boolean }): Promise<void> {
  const log = (line: string) => console.log(`${formatTimeOfDay()}  ${line}`);
  const caller = { ...createCaller(undefined), log, show: log, statusIntervalMs: STATUS_INTERVAL_MS };
  try {
    if (discard) await discardStandby(await loadStackMigration(selection), caller);
    else await runStandby(() => loadStackMigration(selection), caller, { to });
  } finally {
    await closeConnectionPool();
  }
}
