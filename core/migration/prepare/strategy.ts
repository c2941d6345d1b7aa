/**
 * A strategy decides how the data gets from one ensemble to the other. Each strategy has a file in this directory.
 * `strategies.ts` lists them, and `state/route.ts` chooses among them.
 */
import type { Problem } from "../../engine/errors";
import type { Plan, Stage } from "../../engine/step";
import type { Ensembles, MigrationFacts } from "../preflight/facts";
import type { MigrationContext } from "../state/context";
import type { MigrationArgs } from "../state/args";
import type { Route } from "../../engine/route";
import type { Ensemble, EnsemblePair } from "../../zookeeper/server/ensemble";

export interface Strategy {
  /** Returns the problems that prevent migrating the observed source. Pure. */
  check(args: MigrationArgs, facts: MigrationFacts): Problem[];
  /** Plans the move to the target. Pure. */
  plan(move: DataMove, facts: MigrationFacts): Plan;
  /** Plans a move between two healthy ensembles, from the arguments alone. Pure. */
  offline(move: DataMove): Plan;
  /** Inspects both ensembles, either of which may be damaged, before a rollback. */
  observeRollback(context: MigrationContext, ensembles: Ensembles): Promise<Rollback>;
  /**
   * Summarises the source's data, which is the only slow part of a preview.
   * @throws Refusal if the target could not load the data
   */
  review(
    context: Pick<MigrationContext, "runtime" | "args">,
    facts: MigrationFacts,
    route: Route,
  ): Promise<DataReview>;
}

export interface DataMove extends EnsemblePair {
  readonly route: Route;
  /** The stages that stop the consumers' writes before the data moves. */
  readonly consumerFence: { readonly check: readonly Stage[]; readonly stop: readonly Stage[] };
  /** The names of the consumers that keep working through the forwarded addresses. */
  readonly forwardedConsumers: readonly string[];
  /** Znodes of the consumers that are never copied. */
  readonly excluded: readonly string[];
  /** See {@link MigrationFacts.clients}. Missing for an offline plan. */
  readonly clients?: MigrationFacts["clients"];
  readonly args: MigrationArgs;
}

export interface Rollback {
  readonly problems: readonly Problem[];
  /** The rollback's destination, with the version and limits of its servers. */
  readonly source: Ensemble;
  /** Whether the source can replicate the target live. @default false */
  readonly canReplicate?: boolean;
  plan(move: DataMove): Plan;
}

/** The preview's description of the data. */
export interface DataReview {
  /** A short form, such as `under 5 000 znodes, under 200 kB`. */
  readonly size: string;
  readonly data: string;
  readonly cannotMove: readonly string[];
  readonly pause: string;
  /** The expected pause, which is measured and so varies between previews. The summary shows it instead of `pause`. */
  readonly measuredPause?: string;
  /** A breakdown of the pause, shown on the plan page but not in the summary. */
  readonly pauseParts?: string;
  /**
   * The estimated time until writes pause, which is measured and so varies between previews. Absent if it is only
   * seconds.
   */
  readonly preparation?: string;
  readonly warnings?: readonly string[];
  /** Warnings about the content of znodes, which may vary between previews. */
  readonly dataWarnings?: readonly string[];
}
