/**
 * {@link ConsumerMove} is the input of a driver's pure methods, which check, plan or describe. It has the same shape before a
 * move, before the repointing that follows, and before a repair. What differs is how much is known:
 *
 * | the plan is made                                           | `past`, `facts`, `files` | `earlierFacts` |
 * | ---------------------------------------------------------- | ------------------------ | -------------- |
 * | after observing the hosts, as is every plan that runs      | set                      | absent         |
 * | offline, for the rollback that a migration's preview shows | absent                   | set            |
 * | offline, from the arguments alone                          | absent                   | absent         |
 *
 * In all types, `Args` is the consumer's arguments, and `Facts` is what the driver's `observe` has returned.
 */
import type { Problem } from "../../engine/errors";
import type { Route } from "../../engine/route";
import type { EnsemblePair } from "../../zookeeper/server/ensemble";
import type { LoadedConfigFile } from "../config-files";
import type { Writers } from "../writers";
import type { ConsumerHistory } from "./history";

/** The arguments that every kind of consumer has. */
export interface ConsumerArgs {
  readonly kind: string;
  readonly name: string;
  readonly writers?: Writers;
  /** The names of the consumers that are repointed first. */
  readonly after?: readonly string[];
  /** Whether the consumer connects to the ensembles' TLS ports. */
  readonly secure?: boolean;
  /** Whether the user wants the program stopped before the cutover, and started afterwards. @default false */
  readonly stopDuringPause?: boolean;
}

/** A consumer, the ensemble that it leaves (`from`), and its destination (`to`). */
export interface ConsumerAndEnsembles<Args> extends EnsemblePair {
  readonly consumer: Args;
}

export function isRollback({ to }: Pick<EnsemblePair, "to">): boolean {
  return to.side === "source";
}

/** All that is known about a consumer, together with the ensembles and the route that the plan is made for. */
export interface ConsumerMove<Args = ConsumerArgs, Facts = object>
  extends ConsumerState<Args, Facts>, ConsumerAndEnsembles<Args> {
  readonly route: Route;
}

/** All that is known about a consumer. The table at the top says when each field is set. */
export interface ConsumerState<Args = ConsumerArgs, Facts = object> extends SpecialCircumstances {
  readonly consumer: Args;
  /** What the journal records about the consumer's earlier moves. */
  readonly past?: ConsumerHistory;
  readonly facts?: Facts & CommonFacts;
  /** The configuration files of all its hosts. */
  readonly files?: readonly LoadedConfigFile[];
  /** The facts from before the migration, which will be partly out of date by the time of a rollback. */
  readonly earlierFacts?: Facts;
}

/** Three independent circumstances that change a plan. */
interface SpecialCircumstances {
  /**
   * Set only in a *repair*: the consumer already works on the destination, but the files on these hosts list outdated servers.
   * No writer is paused then, so the plan must change a few hosts at a time.
   */
  readonly staleHosts?: readonly string[];
  /** True if `to` has older data than the consumer has seen, for example from a backup. See `recovery.ts`. @default false */
  readonly meetsOlderData?: boolean;
  /** Set if the plan may go ahead without hosts that are down. Otherwise every host must take part. */
  readonly deferral?: Deferral;
}

/** At most half of a consumer's hosts may be down. With five hosts, of which one is down, `spareHostCount` is 1. */
export interface Deferral {
  /** The hosts that are down already. They have been removed from the arguments in `consumer`. */
  readonly downHosts: readonly string[];
  /** Why the files cannot be edited, for those of the `downHosts` that do answer. @default none */
  readonly obstacles?: ReadonlyMap<string, readonly Problem[]>;
  /** How many more hosts may go down during the repointing without failing it. */
  readonly spareHostCount: number;
}

/** Most facts mean something only to their driver. The migration itself reads these. */
export interface CommonFacts {
  /** False if waiting cannot make the consumer healthy, for example after a rejected password. @default true */
  readonly mayRecover?: boolean;
  /** Znodes that a partial move must not copy, such as the queue of Pegasus's leader lock. @default none */
  readonly excludedPaths?: readonly string[];
  /**
   * With the strategy `none`, nothing is copied, and the consumer rebuilds its znodes on the destination. These are the
   * subtrees that it overwrites there, such as the root of a Pegasus cluster. @default none
   */
  readonly rebuiltPaths?: readonly string[];
  /**
   * The znodes that the consumer creates at each start, without a login and even if they exist. Before a partial move,
   * the destination must allow that, and the use of `rebuiltPaths`. @default nothing is checked
   */
  readonly ensuredPaths?: readonly string[];
}
