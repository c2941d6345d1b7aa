/**
 * What a migration needs from a strategy. The strategy decides how the data gets from one ensemble to the other. Each
 * strategy is a file in this folder, and `kinds.ts` lists them. `../route.ts` picks one.
 */
import type { Problem } from "../../engine/errors";
import type { Plan, Stage } from "../../engine/step";
import type { Ensembles, ForwardFacts } from "../preflight/facts";
import type { Context } from "../state/context";
import type { MigrationArgs } from "../state/args";
import type { Route } from "../../engine/route";
import type { Ensemble, FromTo } from "../../zookeeper/server/ensemble";

export interface Strategy {
  /** The reasons against going forward from the source as it was found. Pure. */
  check(args: MigrationArgs, facts: ForwardFacts): Problem[];
  /** Plans the move to the target. Pure. */
  plan(move: DataMove, facts: ForwardFacts): Plan;
  /** Plans a move between two healthy ensembles, from the arguments alone. Pure. */
  offline(move: DataMove): Plan;
  /** Looks at what is left of both sides. */
  observeRollback(context: Context, ensembles: Ensembles): Promise<Rollback>;
  /**
   * Reads from the source what the data contains. This is the only slow part of a preview.
   * @throws Refusal if the target could not load it
   */
  review(context: Pick<Context, "runtime" | "args">, facts: ForwardFacts, route: Route): Promise<DataReview>;
}

export interface DataMove extends FromTo {
  readonly route: Route;
  /** What stops the consumers' writes before the data moves. */
  readonly consumerFence: { readonly check: readonly Stage[]; readonly stop: readonly Stage[] };
  /** Znodes of the consumers that are never copied. */
  readonly excluded: readonly string[];
  /** See {@link ForwardFacts.clients}. Missing for an offline plan. */
  readonly clients?: ForwardFacts["clients"];
  readonly args: MigrationArgs;
}

export interface Rollback {
  readonly problems: readonly Problem[];
  /** The side that is joined, with the version and the limits that its servers have. */
  readonly source: Ensemble;
  /** Whether the source can follow the target live. @default false */
  readonly canFollow?: boolean;
  plan(move: DataMove): Plan;
}

/** What a reviewer reads about the data. */
export interface DataReview {
  /** In short: `under 5 000 znodes, under 200 kB`. */
  readonly size: string;
  readonly data: string;
  readonly cannotMove: readonly string[];
  readonly pause: string;
  /** What the pause is made of. The summary has no room for it. */
  readonly pauseParts?: string;
  /** How long it takes until writes pause. It is measured, so it differs each time. Absent if it takes seconds. */
  readonly preparation?: string;
  readonly warnings?: readonly string[];
}
