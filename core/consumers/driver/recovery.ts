/**
 * The optional methods with which a driver protects its consumer's data when something has gone wrong.
 *
 * The first two concern a partial move. Such a move leaves both ensembles serving, and keeps the consumer stopped until its
 * repointing. The last concerns a restart of ZooKeeper on older data, for example from a backup.
 */
import type { Problem } from "../../engine/errors";
import type { Step } from "../../engine/step";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ConsumerContext } from "./context";
import type { ConsumerAndEnsembles } from "./move";

export interface RecoverySupport<Args> {
  /**
   * Whether the consumer may have written to `to`, although it should be stopped. For example, a host has rebooted, and has
   * started its Pegasus meta server with a file that names `to`. A new move to `to` would overwrite those writes, so the
   * migration finishes the pending repointing first.
   * @default false
   */
  hasPossibleWrites?(context: ConsumerContext<Args>): Promise<boolean>;

  /**
   * Called if the repointing has failed, and has left the consumer stopped. Says whether its servers can start on `from` again.
   * @default `unsafe`
   */
  canReturn?(context: ConsumerContext<Args>): Promise<ReturnVerdict>;

  /** What the consumer needs if ZooKeeper restarts on older data. @default a general warning */
  readonly olderData?: {
    /** What happens to the consumer, and what the operator has to do afterwards. */
    readonly advice: string;
    /** What the operator should know before confirming. @default none */
    readonly warning?: string;
    /** @default the consumer is left alone */
    readonly procedure?: OlderDataProcedure<Args>;
  };
}

export type ReturnVerdict =
  /** The consumer's data on `from` is intact. The migration undoes the move by itself, unless `to` may have been changed. */
  | { readonly kind: "safe" }
  /** Going back is not known to be safe. The consumer stays stopped, and the operator chooses whether to retry or to go back. */
  | { readonly kind: "unsafe" }
  /**
   * The consumer's data on `from` is damaged or cannot be read. The consumer stays stopped, and the operator is told to retry.
   * `reason` completes the sentence "There is nothing to go back to, because …".
   */
  | { readonly kind: "origin gone"; readonly reason: string };

/**
 * For a consumer that would damage its own data if the ensemble `to` went back in time. Such a consumer is *held* before
 * ZooKeeper restarts: it cannot write, even if it restarts itself. Afterwards its znodes are *rebuilt*, which ends the hold.
 */
export interface OlderDataProcedure<Args> {
  /** Refuses what cannot be held or rebuilt. ZooKeeper may be down. */
  check(context: ConsumerContext<Args>): Promise<Problem[]>;
  planHold(subject: ConsumerAndEnsembles<Args>): Step[];
  /**
   * Asks the consumer's hosts whether it is held. The journal cannot tell, because the hold may belong to another resource.
   * @returns undefined if the answer depends on a host that does not answer
   */
  isHeld(context: {
    readonly runtime: RuntimeContext;
    readonly consumer: Args;
  }): Promise<boolean | undefined>;
  /** Plans steps with the role `rebuild`. They must also be safe if no data was lost after all. */
  planRebuild(subject: ConsumerAndEnsembles<Args>): Step[];
}
