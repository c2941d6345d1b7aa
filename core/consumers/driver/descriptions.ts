/** The optional methods with which a driver describes its consumer to the operator, in the preview and in `status`. */
import type { SecondsRange } from "../../engine/interval";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ConsumerMove } from "./move";

export interface DescriptionSupport<Args, Facts> {
  /** For the preview: describes the consumer, and what its clients will notice. @default no description */
  describe?(move: ConsumerMove<Args, Facts>): ConsumerDescription;

  /**
   * For the preview: estimates the pause of the consumer's clients. Not called for a consumer whose writers are paused.
   * @param outage for how long its servers are expected to be without ZooKeeper. Absent if that is unknown
   * @returns a phrase that names the consumer, such as `1 to 8 s in clickhouse`, or undefined if there is no estimate
   */
  estimatePause?(move: ConsumerMove<Args, Facts>, outage?: SecondsRange): string | undefined;

  /** For `status`: returns a line for each server that does not answer. Runs none of the user's commands. @default not checked */
  describeOutages?(runtime: RuntimeContext, consumer: Args): Promise<string[]>;

  /**
   * For `status`: names what the driver's own tests have left in the consumer, such as a canary table, and how to remove it.
   * Leftovers are harmless, so a server that does not answer is skipped.
   * @default none
   */
  describeLeftovers?(runtime: RuntimeContext, consumer: Args): Promise<string[]>;
}

/** What the preview says about a consumer. */
export interface ConsumerDescription {
  /** Lines that describe what was observed on the consumer's hosts. */
  readonly found?: readonly string[];
  /** Short phrases that describe what the consumer's clients will notice. They share one row of the preview. */
  readonly impact?: readonly string[];
  /** Risks that the operator can act on, each shown as a warning of the preview. */
  readonly warnings?: readonly string[];
  /** The impact in full, which only the plan page and `pulumi-zookeeper plan` show. */
  readonly details?: readonly string[];
  /** How long a server needs to get ready after each new session, beyond its restart. @default 0 */
  readonly activationSeconds?: number;
  /** Whether every server is repointed by a reload, so that no restart command prolongs the pause. @default false */
  readonly reloads?: boolean;
}
