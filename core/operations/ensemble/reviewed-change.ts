/** What the parts of a managed ensemble's preview (`review-change.ts`) work from. */
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import type { Roster } from "../../zookeeper/steps/install/roster";
import type { ChangeOptions } from "./change-options";
import type { Change } from "./decide-change";

export interface ReviewedChange {
  readonly runtime: RuntimeContext;
  /** The hosts that stay, join or leave. */
  readonly roster: Roster;
  readonly options: ChangeOptions;
  /** What `pulumi up` would do. */
  readonly change: Change;
  /** The arguments without the hosts that leave. */
  readonly wantedArgs: EnsembleArgs;
  /** The servers without those that leave. */
  readonly wantedServers: readonly ServerState[];
}
