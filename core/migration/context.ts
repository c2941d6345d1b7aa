/** What every decision about a migration is based on. */
import type { RuntimeContext } from "../zookeeper/runtime";
import type { History } from "./history";
import type { MigrationArgs } from "./args";

export interface Context {
  readonly runtime: RuntimeContext;
  readonly desired: MigrationArgs;
  readonly history: History;
}

/** Names of the consumers that did not follow the last move, in either direction. */
export function stillFenced({ desired, history }: Pick<Context, "desired" | "history">): ReadonlySet<string> {
  return new Set(desired.consumers.map(({ name }) => name).filter(history.awaitsRepointing));
}
