/** Implements `npx pulumi-zookeeper standby`, which keeps a rollback prepared. */
import { standBy } from "../core/migration/operations/standby";
import { callerOf, timeOfDay } from "../core/migration/session/progress";
import { migrationOfStack } from "./stack-state";

export async function standByForStack({ stack }: { readonly stack?: string }): Promise<void> {
  const say = (line: string) => console.log(`${timeOfDay()}  ${line}`);
  await standBy(await migrationOfStack(stack), { ...callerOf(undefined), say, show: say });
}
