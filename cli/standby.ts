/** Implements `npx pulumi-zookeeper standby`, which keeps a rollback prepared. */
import { runStandby } from "../core/migration/operations/standby";
import { createCaller, formatTimeOfDay } from "../core/migration/session/progress";
import { loadStackMigration } from "./stack-state";

export async function runStandbyCommand({ stack }: { readonly stack?: string }): Promise<void> {
  const log = (line: string) => console.log(`${formatTimeOfDay()}  ${line}`);
  await runStandby(await loadStackMigration(stack), { ...createCaller(undefined), log, show: log });
}
