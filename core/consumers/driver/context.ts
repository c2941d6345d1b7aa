/**
 * The inputs of the driver's methods that contact hosts. Each has a `runtime`, which provides the connections. `Args` is the
 * consumer's arguments. The methods that only check or plan get a `ConsumerMove` instead (`move.ts`).
 */
import type { Host } from "../../host/contract";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ConsumerHistory } from "./history";
import type { ConsumerAndEnsembles } from "./move";

/** For methods that look at the whole consumer, above all `observe`. */
export interface ConsumerContext<Args> extends ConsumerAndEnsembles<Args> {
  readonly runtime: RuntimeContext;
  /** What the journal records about the consumer's earlier moves. */
  readonly past: ConsumerHistory;
  /**
   * The operation that is about to be planned. Before a repointing, the writers may already be paused, so a driver should
   * observe only what that plan needs.
   */
  readonly operation: "move" | "repoint";
  /** The hosts that are down, and have therefore been removed from the arguments in `consumer`. @default none */
  readonly downHosts?: readonly string[];
}

/** For methods and steps that work on one of the consumer's hosts, such as `configFiles`. */
export interface HostContext<Args, Facts = never> extends ConsumerAndEnsembles<Args> {
  readonly runtime: RuntimeContext;
  readonly host: Host;
  /** During planning, what `observe` has returned, so that the host need not be asked twice. Absent when a step runs. */
  readonly facts?: Facts;
}
