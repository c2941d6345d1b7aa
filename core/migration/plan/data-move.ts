/** What the planners of all strategies are given, in either direction. */
import type { Route } from "../../engine/route";
import type { Stage, Step } from "../../engine/step";
import type { EnsemblePair } from "../../zookeeper/server/ensemble";
import type { ConsumerAccess } from "../../zookeeper/steps/tree/check-access";
import type { MigrationArgs } from "../inputs/args";
import type { MigrationFacts } from "../preflight/facts";

export interface DataMove extends EnsemblePair {
  readonly route: Route;
  /** The stages that stop the consumers' writes before the data moves. */
  readonly consumerFence: { readonly check: readonly Stage[]; readonly stop: readonly Stage[] };
  /** The names of the consumers that keep working through the forwarded addresses. */
  readonly forwardedConsumers: readonly string[];
  /** The steps that observe when those consumers can write again. */
  readonly resumeChecks: readonly Step[];
  /** Znodes of the consumers that are never copied. */
  readonly excluded: readonly string[];
  /** The subtrees in which the consumers rebuild their data if nothing is copied. */
  readonly rebuilt: readonly string[];
  /** What the consumers must be allowed to do on the destination of a partial move. */
  readonly consumerAccess: readonly ConsumerAccess[];
  /** See {@link MigrationFacts.clients}. Missing for an offline plan. */
  readonly clients?: MigrationFacts["clients"];
  readonly args: MigrationArgs;
}
