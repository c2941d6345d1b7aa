/**
 * The interface between a migration and a program that uses ZooKeeper (a consumer). Each kind of consumer has a directory
 * that exports one {@link ConsumerDriver}, and an entry in `../drivers.ts`. `../generic/` is the smallest example.
 *
 * A migration uses a driver in this order:
 *
 * 1. `observe` and `check` decide whether the move may begin.
 * 2. The steps of `planPreflight` test the consumer, while it works as usual.
 * 3. The steps of `planFence` stop the consumer's writes, if that is needed. The data then moves from `from` to `to`.
 * 4. `observe` and `check` run again, now for the *repointing*, which switches the consumer to `to`.
 * 5. The steps of `planRepoint` edit the consumer's files, and restart its servers.
 *
 * The migration itself runs the user's commands that pause the `writers`, resume them, and verify the application. A rollback
 * is the same with the ensembles swapped, and without step 2.
 */
import type { z } from "zod";
import type { Problem } from "../../engine/errors";
import type { Stage } from "../../engine/step";
import type { Program } from "../../host/programs";
import type { DefinedHandler } from "../../zookeeper/steps/definition/define-step";
import type { ConfigFile } from "../config-files";
import type { ConsumerContext, HostContext } from "./context";
import type { CutoverSupport } from "./cutover";
import type { DownHostSupport } from "./deferral";
import type { DescriptionSupport } from "./descriptions";
import type { CommonFacts, ConsumerArgs, ConsumerMove } from "./move";
import type { InitSupport } from "./recognition";
import type { RecoverySupport } from "./recovery";

export type * from "./context";
export type * from "./cutover";
export * from "./deferral";
export type * from "./descriptions";
export * from "./earlier-moves";
export type * from "./history";
export * from "./last-edits";
export * from "./move";
export type * from "./recognition";
export type * from "./recovery";

/**
 * What every driver must implement.
 * @typeParam Args the consumer's arguments
 * @typeParam Facts what `observe` returns. It is never stored
 */
export interface ConsumerDriver<Args extends ConsumerArgs, Facts extends object> extends OptionalFeatures<
  Args,
  Facts
> {
  /** Validates the arguments, and marks those that are hosts, commands or secrets (see `../declared.ts`). */
  readonly schema: ConsumerSchema<Args>;
  /** The definition of every kind of step that the driver's plans may contain. */
  readonly steps: readonly { readonly kind: string; readonly handler: DefinedHandler }[];

  /** Lists the files on one host that name the ensemble. The preview shows their diffs, and the edit step writes them. */
  configFiles(context: HostContext<Args, Facts>): Promise<readonly ConfigFile[]>;

  /** Selects the consumer's own processes among the ZooKeeper clients on one of its hosts. */
  selectOwn(programs: readonly Program[], consumer: Args): readonly Program[];

  /** Gathers facts without changing anything. A problem with a host is returned as a fact rather than thrown. */
  observe(context: ConsumerContext<Args>): Promise<Facts & CommonFacts>;

  /**
   * Returns the problems that refuse the move or the repointing. Pure.
   * @param healthMatters true before a migration, which should start only with a consumer that works. False before a
   *   rollback or a repointing, which may be the very thing that repairs the consumer
   */
  check(move: ConsumerMove<Args, Facts> & { readonly facts: Facts }, healthMatters: boolean): Problem[];

  /** Plans a rehearsal of the edits, and a test of the consumer. The steps leave nothing behind. */
  planPreflight(move: ConsumerMove<Args, Facts>): Stage[];

  /**
   * Plans the last stages before the data moves: final checks in the phase `prepare`, and the steps that stop the consumer's
   * writes in the phase `fence`.
   *
   * If the move forwards the old addresses, a driver can let its consumer work through the cutover, by planning no stage in
   * the phase `fence`. The migration then treats the consumer as *forwarded*.
   */
  planFence(move: ConsumerMove<Args, Facts>): Stage[];

  /**
   * Plans the stages that edit the files, restart the servers and verify them. A forwarded consumer is serving meanwhile, so
   * its plan must change a few hosts at a time, and be safe to abandon after any step.
   *
   * Paused writers are resumed after the last of these stages. To have them resumed earlier, for example before a long
   * rolling restart, give a stage the phase `release`. The writers are then resumed right after the last such stage.
   */
  planRepoint(move: ConsumerMove<Args, Facts>): Stage[];
}

/** What a driver may implement in addition. Each group is explained in its own file. */
interface OptionalFeatures<Args, Facts>
  extends
    InitSupport,
    DescriptionSupport<Args, Facts>,
    DownHostSupport<Args, Facts>,
    CutoverSupport<Args, Facts>,
    RecoverySupport<Args> {
  /**
   * Refuses a partial move of two consumers of this kind, such as two Pegasus clusters. A partial move stops all its consumers,
   * and then repoints one at a time, so the second cluster would be down for as long as the first takes. @default false
   */
  readonly movesAlone?: true;
}

/** The schema of a consumer's arguments: a zod object whose field `kind` is a literal, such as `clickhouse`. */
export type ConsumerSchema<Args> = z.ZodType<Args> & {
  readonly shape: { readonly kind: { readonly value: string } };
};
