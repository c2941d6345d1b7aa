/** The inputs to every decision about a migration. */
import type { Progress } from "../../engine/progress";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { MigrationArgs } from "./args";
import { listFencedConsumers, type History } from "./history";

export interface MigrationContext {
  readonly runtime: RuntimeContext;
  readonly args: MigrationArgs;
  readonly history: History;
  /** Shows how far a slow check has got. @default nothing is shown */
  readonly progress?: Progress;
}

/** Returns the names of the consumers that have not been repointed since the last move, in either direction. */
export function findFencedConsumers({
  args,
  history,
}: Pick<MigrationContext, "args" | "history">): ReadonlySet<string> {
  return new Set(args.consumers.map(({ name }) => name).filter(history.awaitsRepointing));
}

/** Lists the consumers that a finished move has paused, and that cannot write until they are repointed. */
export function listPausedConsumers({ args, history }: MigrationContext): MigrationArgs["consumers"] {
  const fenced = listFencedConsumers(history);
  return args.consumers.filter(
    ({ name }) => fenced.includes(name) && history.awaitsRepointing(name) && !history.isReleased(name),
  );
}
